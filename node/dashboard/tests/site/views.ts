// Every view of the dashboard, with a text that it shows to an administrator of the site.

import { ERROR_LINE, LONG_NAME } from "./site";

type View = [name: string, path: string, text: string | RegExp];

/** One view of each screen. */
export const SCREENS: View[] = [
  ["overview", "", ERROR_LINE],
  ["services", "services", "toolbox"],
  ["service-crashing", "services/default/shop_payments", ERROR_LINE],
  ["logs", "logs?stack=default/shop", "order stored"],
  ["nodes", "nodes", "3 of 4 ready"],
  ["node", "nodes/rack-1", "shop_db.1"],
  ["volumes", "volumes", "Node down"],
  ["routes", "routes", "shop.example.org/api"],
  ["networks", "resources/networks", "shop_default"],
  ["events", "activity/events", "shop_payments"],
  ["users", "access/users", "user:on-call"],
  ["deploy", "deploy", "Show plan"],
  ["kubernetes", "kubernetes?kind=deployments.apps", "wiki"],
];

export const VIEWS: View[] = [
  ...SCREENS,
  ["service-updating", "services/default/shop_api", "1 of 4 tasks updated"],
  ["service-charts", "services/default/shop_api/charts", "Peak"],
  ["service-history", "services/default/shop_api/history", "api:2.4.1"],
  ["service-spec", "services/default/shop_api/spec", "DATABASE_URL"],
  ["service-logs", `services/default/${LONG_NAME}/logs`, "processed"],
  ["service-unplaced", "services/default/recommender", "Unsuitable"],
  ["service-kubernetes", "services/intranet/wiki.intranet/spec", "SEARCH_KEY"],
  ["service-tenant", "services/marketing/newsletter", "newsletter.2"],
  ["job", "services/default/nightly-backup/runs", "Run 1"],
  ["container", "services/default/toolbox", "Standalone container"],
  ["logs-all", "logs", "warehouse-gate-north"],
  ["node-down", "nodes/warehouse-gate-north", "Unreachable"],
  ["node-charts", "nodes/rack-2/charts", "Peak"],
  ["node-paths", "nodes/rack-2/paths", "rack-3"],
  ["node-doctor", "nodes/rack-2/doctor", /kernel/i],
  ["configs", "resources/configs", "shop_nginx"],
  ["secrets", "resources/secrets", "db-password"],
  ["images", "resources/images", "postgres:17"],
  ["kubernetes-pods", "kubernetes?kind=pods", "Running"],
  ["kubernetes-object", "kubernetes/deployments.apps/intranet/wiki", "SEARCH_KEY"],
  ["kubernetes-secret", "kubernetes/secrets/intranet/wiki-session", "key: (hidden)"],
  ["alerts", "activity/alerts", "shop_payments"],
  ["silences", "activity/silences", "The GPU arrives on Monday"],
  ["channels", "activity/channels", "phone"],
  ["sinks", "activity/sinks", "central"],
  ["grants", "access/grants", "operator"],
  ["tokens", "access/tokens", "user:admin"],
  ["namespaces", "access/namespaces", "marketing"],
  ["audit", "access/audit", "root"],
];
