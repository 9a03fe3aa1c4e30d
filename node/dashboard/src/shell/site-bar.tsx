// Names the site that the page shows, and leads back to the hub. Nothing in it comes from the site.
import { ArrowLeft, MapPin } from "lucide-preact";
import { site } from "../api/site";
import { Name } from "../ui/text";

export function SiteBar() {
  return (
    <nav class="site-bar" aria-label="Site">
      <MapPin />
      Site
      <strong class="row grow">
        <Name text={site} />
      </strong>
      <a class="row" href="./#/fleet">
        <ArrowLeft />
        Back to the fleet
      </a>
    </nav>
  );
}
