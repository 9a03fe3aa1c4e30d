// The site that the page shows through its hub. It is fixed while the page is loaded, so no data, dialog or late
// answer of one cluster can appear under the name of another.

/** Empty if the page shows the cluster that serves it. */
export const site = new URLSearchParams(location.search).get("site") ?? "";

/** Where the node's routes begin. A proxy may serve them below a path. */
export const base = new URL(".", location.href);

export const siteLink = (name: string) => `./?site=${encodeURIComponent(name)}#/`;

/** The URL of a route. A site chooses the ids in a path, and must not lead a call to its hub or to another site. */
export function routeUrl(path: string, at = site, api = "v1/"): string {
  const root = `${base.href}${at && `sites/${encodeURIComponent(at)}/`}${api}`;
  const { href } = new URL(root + path);
  if (!href.startsWith(root)) throw new Error("A name or id is invalid, so the request was not sent.");
  return href;
}
