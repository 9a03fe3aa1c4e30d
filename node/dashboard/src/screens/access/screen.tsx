// Who may do what?
import { route } from "../../state/route";
import { can } from "../../state/session";
import { Header, Tabs } from "../../ui/layout";
import { Grants, Tokens, Users } from "./accounts";
import { Audit } from "./audit";
import { Namespaces } from "./namespaces";

export function AccessScreen() {
  return (
    <>
      <Header title="Access" subtitle="Who may do what, and where" />
      <Tabs
        base={["access"]}
        current={route.value.path[1]}
        tabs={[
          can("list users") && { id: "users", view: <Users /> },
          { id: "grants", view: <Grants /> },
          { id: "tokens", view: <Tokens /> },
          can("list deployments", "*") && { id: "namespaces", view: <Namespaces /> },
          can("list audit") && { id: "audit", view: <Audit /> },
        ]}
      />
    </>
  );
}
