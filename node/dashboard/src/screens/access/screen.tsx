// Who may do what?
import { clientFileAction } from "../../changes/client-files";
import { route } from "../../state/route";
import { can, tenantFor } from "../../state/session";
import { ActionButton } from "../../ui/actions";
import { Header, Tabs } from "../../ui/layout";
import { Grants, Tokens, Users } from "./accounts";
import { Audit } from "./audit";
import { Namespaces } from "./namespaces";

export function AccessScreen() {
  return (
    <>
      <Header title="Access" subtitle="Who may do what, and where">
        <ActionButton action={clientFileAction("kubectl")} />
        <ActionButton action={clientFileAction("docker")} />
      </Header>
      <Tabs
        base={["access"]}
        current={route.value.path[1]}
        tabs={[
          can("list users") && { id: "users", view: <Users /> },
          { id: "grants", view: <Grants /> },
          { id: "tokens", view: <Tokens /> },
          can("list deployments", "*") && { id: "namespaces", view: <Namespaces /> },
          (can("list audit") || !!tenantFor("audit")) && { id: "audit", view: <Audit /> },
        ]}
      />
    </>
  );
}
