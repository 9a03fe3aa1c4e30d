// The screens, with the right that each one needs in some namespace.
import {
  Activity,
  Box,
  Globe,
  HardDrive,
  KeyRound,
  Layers,
  LayoutGrid,
  type LucideIcon,
  MapPinned,
  Rocket,
  ScrollText,
  Server,
  Shapes,
} from "lucide-preact";
import type { FunctionComponent } from "preact";
import { AccessScreen } from "../screens/access/screen";
import { ActivityScreen } from "../screens/activity/screen";
import { DeployScreen } from "../screens/deploy/screen";
import { RolloutScreen } from "../screens/fleet/rollout";
import { FleetScreen } from "../screens/fleet/screen";
import { KubernetesScreen } from "../screens/kubernetes/list";
import { KubernetesObjectScreen } from "../screens/kubernetes/object";
import { LogsScreen } from "../screens/logs";
import { NodeScreen } from "../screens/nodes/node";
import { NodesScreen } from "../screens/nodes/list";
import { OverviewScreen } from "../screens/overview/screen";
import { ResourcesScreen } from "../screens/resources";
import { RoutesScreen } from "../screens/routes";
import { ServicesScreen } from "../screens/services/list";
import { ServiceScreen } from "../screens/services/service";
import { VolumesScreen } from "../screens/volumes/list";
import { VolumeScreen } from "../screens/volumes/volume";
import { route } from "../state/route";
import { can, isHub } from "../state/session";

export interface Screen {
  id: string;
  title: string;
  icon: LucideIcon;
  group?: string;
  /** One of these is enough. */
  rights?: string[];
  onlyOnHub?: boolean;
  view: FunctionComponent;
  /** The view of one object, and the place of the object's name in the path. */
  detail?: { view: FunctionComponent; nameAt: number };
}

const SCREENS: Screen[] = [
  { id: "", title: "Overview", icon: LayoutGrid, view: OverviewScreen },
  {
    id: "fleet",
    title: "Fleet",
    icon: MapPinned,
    onlyOnHub: true,
    view: FleetScreen,
    detail: { view: RolloutScreen, nameAt: 2 },
  },
  {
    id: "services",
    title: "Services",
    icon: Box,
    rights: ["list deployments"],
    view: ServicesScreen,
    detail: { view: ServiceScreen, nameAt: 2 },
  },
  { id: "logs", title: "Logs", icon: ScrollText, rights: ["get pods/log"], view: LogsScreen },
  {
    id: "nodes",
    title: "Nodes",
    icon: Server,
    group: "Cluster",
    rights: ["list nodes"],
    view: NodesScreen,
    detail: { view: NodeScreen, nameAt: 1 },
  },
  {
    id: "volumes",
    title: "Volumes",
    icon: HardDrive,
    group: "Cluster",
    rights: ["list persistentvolumeclaims"],
    view: VolumesScreen,
    detail: { view: VolumeScreen, nameAt: 2 },
  },
  {
    id: "routes",
    title: "Routes",
    icon: Globe,
    group: "Cluster",
    rights: ["get nodes/stats"],
    view: RoutesScreen,
  },
  {
    id: "resources",
    title: "Resources",
    icon: Layers,
    group: "Cluster",
    rights: ["list networks", "list configmaps", "list secrets"],
    view: ResourcesScreen,
  },
  {
    id: "kubernetes",
    title: "Kubernetes",
    icon: Shapes,
    group: "Cluster",
    view: KubernetesScreen,
    detail: { view: KubernetesObjectScreen, nameAt: 3 },
  },
  {
    id: "activity",
    title: "Activity",
    icon: Activity,
    group: "Manage",
    rights: ["list events"],
    view: ActivityScreen,
  },
  { id: "access", title: "Access", icon: KeyRound, group: "Manage", view: AccessScreen },
  {
    id: "deploy",
    title: "Deploy",
    icon: Rocket,
    group: "Manage",
    rights: ["create deployments"],
    view: DeployScreen,
  },
];

export const isAllowed = ({ rights }: Screen) => rights?.some((it) => can(it, "*")) ?? true;
export const allowedScreens = () => SCREENS.filter((it) => isAllowed(it) && (isHub.value || !it.onlyOnHub));

export function currentScreen() {
  const { path } = route.value;
  const screen = SCREENS.find((it) => it.id === (path[0] ?? ""));
  const object = screen?.detail && path[screen.detail.nameAt];
  /** The same for all tabs of a page. */
  const key = path.slice(0, (screen?.detail?.nameAt ?? 0) + 1).join("/");
  return { screen, object, key };
}
