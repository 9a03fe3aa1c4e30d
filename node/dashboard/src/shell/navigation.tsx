// The sidebar, which becomes a bottom bar on a phone.
import { Folder, Keyboard, LogOut, Ellipsis, Moon, Sun } from "lucide-preact";
import { choicesOf } from "../changes/change";
import { actorName } from "../model/events";
import { worstTone } from "../model/states";
import { isDark, isPhone, switchTheme } from "../state/browser";
import { urgentProblems } from "../state/cluster";
import { go, link, namespace, route } from "../state/route";
import { namespaces, rights, signOut } from "../state/session";
import { Select } from "../ui/controls";
import { Dialog, closeDialog, openDialog } from "../ui/dialog";
import { Name } from "../ui/text";
import { showHelp } from "./help";
import { type Screen, allowedScreens, currentScreen } from "./screens";

const IN_BOTTOM_BAR = 4;

function Item({ screen }: { screen: Screen }) {
  const alerts = screen.id === "" ? urgentProblems.value : [];
  return (
    <a
      class="nav-item"
      href={link([screen.id])}
      aria-current={currentScreen().screen === screen ? "page" : undefined}
      onClick={closeDialog}
    >
      <screen.icon />
      {screen.title}
      {alerts.length > 0 && (
        <span class={`count ${worstTone(alerts)}`} aria-hidden="true">
          {alerts.length}
        </span>
      )}
    </a>
  );
}

function NamespaceChoice() {
  const names = [...new Set([...namespaces.value, namespace.value])].filter(Boolean);
  if (names.length < 2 && !namespace.value) {
    const [only = "default"] = names;
    return only === "default" ? null : (
      <div class="card row only-namespace">
        <Folder class="muted" />
        <Name text={only} />
      </div>
    );
  }
  const select = (ns: string) =>
    go(link(route.value.path.slice(0, currentScreen().object ? 1 : undefined), { ns }));
  return (
    <Select
      label="Namespace"
      value={namespace.value}
      choices={[["", "All namespaces"], ...choicesOf(names)]}
      onChange={select}
    />
  );
}

function Account() {
  const name = actorName(rights.value?.Subject).replace(/^user:/, "");
  const buttons = [
    { label: isDark.value ? "Light theme" : "Dark theme", icon: isDark.value ? Sun : Moon, run: switchTheme },
    { label: "Sign out", icon: LogOut, run: signOut },
  ];
  return (
    <div class="account">
      <span class="avatar" aria-hidden="true">
        {name.charAt(0).toUpperCase()}
      </span>
      <span class="grow">
        <Name text={name} />
      </span>
      {buttons.map((it) => (
        <button class="button quiet icon" aria-label={it.label} data-tip={it.label} onClick={it.run}>
          <it.icon />
        </button>
      ))}
    </div>
  );
}

function showMore() {
  openDialog(
    <Dialog title="More">
      <div class="dialog-body">
        <Account />
        <NamespaceChoice />
        <div data-focus tabIndex={-1}>
          {allowedScreens()
            .slice(IN_BOTTOM_BAR)
            .map((screen) => (
              <Item screen={screen} />
            ))}
        </div>
      </div>
    </Dialog>,
  );
}

export function Navigation({ skip }: { skip: () => void }) {
  const screens = rights.value ? allowedScreens() : [];
  if (isPhone.value) {
    return (
      <nav class="bottom-bar" aria-label="Main">
        {screens.slice(0, IN_BOTTOM_BAR).map((screen) => (
          <Item key={screen.id} screen={screen} />
        ))}
        <button class="nav-item" onClick={showMore}>
          <Ellipsis />
          More
        </button>
      </nav>
    );
  }
  return (
    <nav class="sidebar" aria-label="Main">
      <div>
        <button class="button skip" onClick={skip}>
          Skip to content
        </button>
        <div class="brand">
          <img src="icon.svg" alt="" width={24} height={24} />
          Swarm
        </div>
        <NamespaceChoice />
        {[...Map.groupBy(screens, (it) => it.group)].map(([group, members]) => (
          <div key={group ?? ""}>
            {group && <div class="label">{group}</div>}
            {members.map((screen) => (
              <Item key={screen.id} screen={screen} />
            ))}
          </div>
        ))}
        <div class="sidebar-foot">
          <button class="nav-item" onClick={showHelp}>
            <Keyboard />
            Shortcuts<kbd aria-hidden="true">?</kbd>
          </button>
          <Account />
        </div>
      </div>
    </nav>
  );
}
