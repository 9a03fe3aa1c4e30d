// The frame around every screen.
import { Compass } from "lucide-preact";
import { useEffect, useErrorBoundary, useLayoutEffect, useRef } from "preact/hooks";
import { messageOf, token } from "../api/client";
import { site } from "../api/site";
import { failure, snapshot } from "../state/cluster";
import { connection } from "../state/connection";
import { refresh } from "../state/live";
import { link } from "../state/route";
import { Overlays, closeDialog } from "../ui/dialog";
import { Header } from "../ui/layout";
import { Empty, Failure, NoAccess, Skeleton } from "../ui/states";
import { onKeyDown } from "./keys";
import { Navigation } from "./navigation";
import { currentScreen, isAllowed } from "./screens";
import { SignIn } from "./sign-in";
import { SiteBar } from "./site-bar";
import { TopBar } from "./top-bar";

function Content() {
  const [crash, retry] = useErrorBoundary(reportError) as [unknown, () => void];
  const { screen, object } = currentScreen();
  function obstacle() {
    if (!screen)
      return (
        <div class="card">
          <Empty icon={Compass} text="There is no such page.">
            <a class="button" href={link([])}>
              Go to the overview
            </a>
          </Empty>
        </div>
      );
    if (crash) return <Failure message={messageOf(crash)} retry={retry} />;
    if (!snapshot.value)
      return failure.value ? <Failure message={failure.value} retry={refresh} /> : <Skeleton rows={8} />;
    return isAllowed(screen) ? undefined : <NoAccess />;
  }
  const instead = obstacle();
  const View = object ? screen?.detail?.view : screen?.view;
  return View && !instead ? (
    <View />
  ) : (
    <>
      <Header title={screen?.title ?? "Not found"} />
      {instead}
    </>
  );
}

function Frame() {
  const main = useRef<HTMLElement>(null);
  const { key } = currentScreen();
  const shownKey = useRef(key);
  useLayoutEffect(() => {
    if (shownKey.current === key) return;
    shownKey.current = key;
    scrollTo(0, 0);
    main.current?.focus({ preventScroll: true });
  }, [key]);
  useEffect(() => {
    addEventListener("keydown", onKeyDown);
    return () => {
      removeEventListener("keydown", onKeyDown);
      closeDialog();
    };
  }, []);
  return (
    <div class={connection.value === "live" || !snapshot.value ? "frame" : "frame stale"}>
      <Navigation skip={() => main.current?.focus()} />
      <div class="page">
        <TopBar />
        <main ref={main} tabIndex={-1}>
          <Content key={key} />
        </main>
      </div>
      <Overlays />
    </div>
  );
}

/** A site may answer with anything. Its name and the way back stay, even if the frame cannot be rendered. */
function SiteFrame() {
  const [crash] = useErrorBoundary() as [unknown, unknown];
  return (
    <div class="in-site">
      <SiteBar />
      {crash ? (
        <main>
          <Header title="The site's answers cannot be shown" />
          <Failure message={messageOf(crash)} retry={() => location.reload()} />
        </main>
      ) : (
        <Frame />
      )}
    </div>
  );
}

export function App() {
  if (!token.value) return <SignIn />;
  return site ? <SiteFrame key={token.value} /> : <Frame key={token.value} />;
}
