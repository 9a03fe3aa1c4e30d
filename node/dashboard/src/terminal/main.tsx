// The terminal's own page. Only this page allows the inline styles that xterm.js needs.
import "../styles/tokens.css";
import "../styles/base.css";
import "../styles/controls.css";
import "../styles/surfaces.css";
import "../styles/terminal.css";
import { MapPin, RotateCw } from "lucide-preact";
import { render } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { type Api, messageOf, read, token } from "../api/client";
import { site } from "../api/site";
import { can, checkSession } from "../state/session";
import { type Choices, Select } from "../ui/controls";
import { Notice, Status } from "../ui/status";
import { Message, Name } from "../ui/text";
import { type End, connect } from "./session";

type Task = Api["TaskEntry"];

const parameters = new URLSearchParams(location.hash.slice(1));
const namespace = parameters.get("ns") ?? "default";

function containersOf({ Template: { Runtime } }: Task): Choices {
  const others =
    "Process" in Runtime
      ? (Runtime.Process.Sidecars ?? [])
      : [
          ...(Runtime.Container.Program?.Sidecars ?? []),
          ...(Runtime.Container.Companions?.filter((it) => !it.RunsFirst) ?? []),
        ];
  return [["", "Main container"], ...new Map(others.map((it) => [it.Name, it.Name]))];
}

function explain({ Code, Message, hadOutput }: End): string {
  if ((Code === 126 || Code === 127) && (Message || !hadOutput)) {
    return "This image has no shell. Run one of its own programs with `swarm exec`, copy files out with `swarm cp`, or add a sidecar whose image has a shell.";
  }
  return Message || `The shell has ended with exit code ${Code ?? 0}.`;
}

function Shell({ task }: { task: Task }) {
  const host = useRef<HTMLDivElement>(null);
  const [container, setContainer] = useState("");
  const [attempt, setAttempt] = useState(0);
  const [state, setState] = useState<"Connecting" | "Connected" | End>("Connecting");
  const containers = containersOf(task);
  useEffect(() => {
    if (!host.current) return;
    setState("Connecting");
    return connect(host.current, {
      task: task.ID,
      namespace,
      container,
      onOpen: () => setState("Connected"),
      onEnd: setState,
    });
  }, [container, attempt]);
  return (
    <>
      <header>
        <a
          class="row"
          href={`./${location.search}#/services/${encodeURIComponent(namespace)}/${task.ServiceName}`}
        >
          <img src="icon.svg" alt="Back to the service" width={24} height={24} />
        </a>
        {site && (
          <strong class="row toned busy">
            <MapPin />
            <Name text={`Site ${site}`} />
          </strong>
        )}
        <h1 class="row">
          <Name text={task.Name} />
        </h1>
        <span class="muted line grow">on {task.NodeHostname}</span>
        <span class="label muted hint">
          <kbd>Shift Tab</kbd> leaves the terminal
        </span>
        {containers.length > 1 && (
          <Select label="Container" value={container} choices={containers} onChange={setContainer} />
        )}
        <span role="status">
          {typeof state === "string" ? (
            <Status tone={state === "Connected" ? "good" : "busy"} word={state} />
          ) : (
            <Status tone="idle" word="Ended" />
          )}
        </span>
      </header>
      <main aria-busy={state === "Connecting"}>
        {typeof state !== "string" && (
          <Notice
            tone={state.Code === 0 ? "idle" : "warning"}
            action={
              <button class="button" onClick={() => setAttempt(attempt + 1)}>
                <RotateCw />
                Reconnect
              </button>
            }
          >
            <Message text={explain(state)} />
          </Notice>
        )}
        <div ref={host} class="terminal-host mono" />
      </main>
    </>
  );
}

function Refusal({ reason }: { reason: string }) {
  return (
    <main>
      <h1>Shell</h1>
      <Notice
        tone="bad"
        action={
          <a class="button" href={`./${location.search}`}>
            Open the dashboard
          </a>
        }
      >
        <Message text={reason} />
      </Notice>
    </main>
  );
}

async function page() {
  await checkSession();
  const id = parameters.get("task");
  if (!token.value) return <Refusal reason="Sign in first." />;
  if (!can("create pods/exec", namespace))
    return <Refusal reason="Your role does not allow shells in this namespace." />;
  const [task] = id
    ? await read<Task[]>("tasks", { namespace, query: { filters: JSON.stringify({ id: [id] }) } })
    : [];
  if (!task) return <Refusal reason="This task does not exist any more." />;
  document.title = `${site && `${site} · `}${task.Name} · Shell`;
  return <Shell task={task} />;
}

// Signing out in another tab also ends this shell.
const first = token.value;
token.subscribe((current) => {
  if (current !== first) location.reload();
});
addEventListener("hashchange", () => location.reload());
void page()
  .catch((error: unknown) => <Refusal reason={messageOf(error)} />)
  .then((content) => render(content, document.getElementById("root") ?? document.body));
