// Connects a terminal to a shell in a task. Each message is one byte for its kind, and a body.
import { FitAddon } from "@xterm/addon-fit";
import { Terminal } from "@xterm/xterm";
import { queryString, token } from "../api/client";
import { routeUrl } from "../api/site";
import { isDark } from "../state/browser";

const KIND = { input: 0, size: 2, output: 16, errors: 17, end: 19 };
const CHUNK_BYTES = 16 * 1024;

export interface End {
  Code?: number;
  Message: string;
  hadOutput: boolean;
}

interface Options {
  task: string;
  namespace: string;
  container: string;
  onOpen: () => void;
  onEnd: (end: End) => void;
}

function themeOf(host: HTMLElement) {
  const { color, backgroundColor } = getComputedStyle(host);
  return {
    foreground: color,
    background: backgroundColor,
    cursor: color,
    cursorAccent: backgroundColor,
    selectionBackground: "#8e9bff55",
  };
}

function openTerminal(host: HTMLElement) {
  const terminal = new Terminal({
    fontFamily: getComputedStyle(host).fontFamily,
    fontSize: 13,
    lineHeight: 1.25,
    scrollback: 10_000,
    minimumContrastRatio: 4.5,
    linkHandler: { activate: () => undefined },
  });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  // The shell needs Tab, so Shift-Tab is the keyboard's way out.
  terminal.attachCustomKeyEventHandler((event) => !(event.key === "Tab" && event.shiftKey));
  terminal.open(host);
  fit.fit();
  terminal.focus();
  const observer = new ResizeObserver(() => fit.fit());
  observer.observe(host);
  return { terminal, observer };
}

/** Returns the function that ends the session. */
export function connect(
  host: HTMLElement,
  { task, namespace, container, onOpen, onEnd }: Options,
): () => void {
  const { terminal, observer } = openTerminal(host);
  const stopTheming = isDark.subscribe(() => (terminal.options.theme = themeOf(host)));
  const query = queryString({ namespace, container, rows: terminal.rows, columns: terminal.cols });
  const url = routeUrl(`tasks/${encodeURIComponent(task)}/terminal${query}`).replace("http", "ws");
  const socket = new WebSocket(url, ["swarm-chunks", `bearer.${token.peek() ?? ""}`]);
  let end: End = { Message: "The connection was lost.", hadOutput: false };

  function send(kind: number, body: Iterable<number>) {
    if (socket.readyState === WebSocket.OPEN) socket.send(new Uint8Array([kind, ...body]));
  }
  const sendSize = () =>
    send(
      KIND.size,
      [terminal.rows, terminal.cols].flatMap((it) => [it >> 8, it & 0xff]),
    );

  terminal.onResize(sendSize);
  terminal.onData((text) => {
    const bytes = new TextEncoder().encode(text);
    for (let at = 0; at < bytes.length; at += CHUNK_BYTES)
      send(KIND.input, bytes.subarray(at, at + CHUNK_BYTES));
  });

  socket.binaryType = "arraybuffer";
  socket.onopen = () => {
    sendSize();
    onOpen();
  };
  socket.onmessage = ({ data }: MessageEvent<ArrayBuffer>) => {
    const [kind, body] = [new Uint8Array(data)[0], new Uint8Array(data, 1)];
    if (kind === KIND.output || kind === KIND.errors) {
      end.hadOutput = true;
      terminal.write(body);
    } else if (kind === KIND.end) {
      end = { ...end, ...(JSON.parse(new TextDecoder().decode(body)) as Partial<End>) };
      onEnd(end);
    }
  };
  socket.onclose = () => onEnd(end);

  return () => {
    socket.onclose = socket.onmessage = null;
    socket.close();
    observer.disconnect();
    stopTheming();
    terminal.dispose();
  };
}
