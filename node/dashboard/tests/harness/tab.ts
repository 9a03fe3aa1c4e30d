// A browser tab that collects findings: console errors, CSP violations, outside requests, and those of `check`.

import axeCore from "axe-core";
import type { Locator, Page, Request } from "playwright-core";
import { IS_FULL } from "./system";
import { until } from "./wait";

declare global {
  interface Window {
    axe?: typeof axeCore;
  }
}

export interface Look {
  width: 360 | 1440;
  theme: "light" | "dark";
}
export const DESKTOP: Look = { width: 1440, theme: "light" };
export const PHONE: Look = { width: 360, theme: "dark" };
const ALL_LOOKS: Look[] = [DESKTOP, { ...DESKTOP, theme: "dark" }, PHONE, { ...PHONE, theme: "light" }];
const STREAM = /\/v1\/events|follow=true/;

/** Runs in the page. */
async function inspect(): Promise<string[]> {
  if (!window.axe) throw new Error("axe is not loaded");
  // A long name is one word in two boxes, which axe takes for two words.
  const differs = (it: Element) => it.getAttribute("aria-label") !== it.textContent;
  const rule = "label-content-name-mismatch";
  // To preload styles, axe would inject them, which the CSP forbids.
  const found = await window.axe.run({ preload: false, resultTypes: ["violations"], elementRef: true });
  const violations = found.violations
    .map(({ id, nodes }) => ({
      id,
      nodes: nodes.filter((it) => id !== rule || !it.element || differs(it.element)),
    }))
    .filter(({ nodes }) => nodes.length > 0);
  const wide = [...document.querySelectorAll("html, main, dialog, .dialog-body")].filter(
    (it) => it.scrollWidth > it.clientWidth,
  );
  return [
    ...violations.map(
      ({ id, nodes: [node] }) =>
        `axe ${id}: ${node?.html.slice(0, 200) ?? ""} ${node?.any[0]?.message ?? ""}`,
    ),
    ...wide.map((it) => `sideways scroll: ${it.tagName} is ${it.scrollWidth} px wide`),
  ];
}

export class Tab {
  readonly findings = new Set<string>();
  /** The requests that have not ended. */
  readonly requests = new Set<Request>();
  /** Chromium logs each failed request as an error. A test that causes such failures describes them here. */
  failingRequests: RegExp | undefined;
  private look = DESKTOP;

  constructor(
    public page: Page,
    public origin: string,
  ) {}

  async watch(): Promise<void> {
    const context = this.page.context();
    const checkHost = (url: string) => {
      if (new URL(url).host !== new URL(this.origin).host) this.findings.add(`outside request: ${url}`);
    };
    context.on("request", (request) => {
      if (request.isNavigationRequest()) this.requests.clear();
      this.requests.add(request);
      checkHost(request.url());
    });
    context.on("requestfinished", (request) => this.requests.delete(request));
    context.on("requestfailed", (request) => this.requests.delete(request));
    const watchSockets = (page: Page) => page.on("websocket", (socket) => checkHost(socket.url()));
    watchSockets(this.page);
    context.on("page", watchSockets);
    context.on("weberror", (it) => this.findings.add(`exception: ${String(it.error())}`));
    context.on("console", (message) => {
      const text = `${message.text()} ${message.location().url}`;
      const isExpected = text.startsWith("Failed to load resource") && this.failingRequests?.test(text);
      if (message.type() === "error" && !isExpected) this.findings.add(`console: ${text.slice(0, 400)}`);
    });
    await context.addInitScript(() => {
      addEventListener("securitypolicyviolation", (it) =>
        console.error(`CSP violation: ${it.violatedDirective} ${it.sample}`),
      );
    });
  }

  get dialog(): Locator {
    return this.page.getByRole("dialog");
  }

  button(name: string | RegExp, within: Page | Locator = this.page): Locator {
    return within.getByRole("button", { name, exact: true }).first();
  }

  field(label: string): Locator {
    return this.page.getByLabel(label, { exact: true }).last();
  }

  row(hasText: string | RegExp): Locator {
    return this.page.getByRole("row").filter({ hasText }).first();
  }

  /** Waits until the text is visible. */
  async sees(text: string | RegExp, within: Page | Locator = this.page): Promise<void> {
    await within.getByText(text).filter({ visible: true }).first().waitFor();
  }

  /** Clicks a button, and takes the pointer away, under which rows would stand still. */
  async click(name: string | RegExp, within?: Locator): Promise<void> {
    await this.button(name, within).click();
    await this.page.mouse.move(0, 0);
  }

  /** Goes to a view like `nodes/rack-1`, and waits for its data. */
  async open(view: string): Promise<void> {
    await this.page.goto(`${this.origin}/#/${view}`);
    await this.settle();
  }

  /** Continues in the tab that `action` opens. */
  async follow(action: () => Promise<void>): Promise<void> {
    [this.page] = await Promise.all([this.page.context().waitForEvent("page"), action()]);
  }

  async signIn(secret: string): Promise<void> {
    await this.page.getByLabel(/^Token/).fill(secret);
    await this.click("Sign in");
  }

  async settle(): Promise<void> {
    await until("the view has loaded", async () => {
      await this.painted();
      const isReady = await this.page.evaluate(
        () => !!document.querySelector("h1") && !document.querySelector("[aria-busy=true]"),
      );
      return isReady && [...this.requests].every((it) => STREAM.test(it.url()));
    });
  }

  async setLook(look: Look): Promise<void> {
    if (look === this.look) return;
    this.look = look;
    await this.page.setViewportSize({ width: look.width, height: look.width === 360 ? 740 : 900 });
    await this.page.emulateMedia({ colorScheme: look.theme });
    await this.painted();
  }

  /** Checks the view with axe, and for sideways scrolling. With `--full`, the default is both themes at both widths. */
  async check(name: string, looks = IS_FULL ? ALL_LOOKS : [this.look]): Promise<void> {
    const before = this.look;
    if (await this.page.evaluate(() => !window.axe)) await this.page.evaluate(axeCore.source);
    for (const look of looks) {
      const label = `${name}.${look.width}.${look.theme}`;
      await this.setLook(look);
      // The page is live, and may change while axe reads it. A fault of the page is still there in a second run.
      let found = await this.page.evaluate(inspect);
      if (found.length > 0) found = await this.page.evaluate(inspect);
      for (const finding of found) this.findings.add(`${label}: ${finding}`);
      await this.screenshot(label);
    }
    await this.setLook(before);
  }

  async screenshot(name: string): Promise<void> {
    const { SWARM_SHOTS: folder } = process.env;
    if (!folder) return;
    const size = this.page.viewportSize() ?? { width: 0, height: 0 };
    const needed = await this.page.evaluate(() =>
      document.querySelector("dialog") ? 0 : document.documentElement.scrollHeight,
    );
    // A taller window, unlike a capture of the whole page, has its fixed bars in the right places.
    await this.page.setViewportSize({ ...size, height: Math.max(size.height, Math.min(needed, 2400)) });
    await this.page.screenshot({ path: `${folder}/${name}.png`, caret: "initial" });
    await this.page.setViewportSize(size);
  }

  private painted(): Promise<unknown> {
    return this.page.evaluate(
      () => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))),
    );
  }
}
