// How far the update of a service is.
import type { Api } from "../../api/client";
import type { Service } from "../../api/types";
import { steering } from "../../changes/services";
import { count, duration, imageName } from "../../lib/format";
import { serviceLink } from "../../model/links";
import { updateState } from "../../model/states";
import { ActionButton } from "../../ui/actions";
import { Bar, Status } from "../../ui/status";
import { Message, Name, Time } from "../../ui/text";
import { useDetails } from "./data";

export function UpdateProgress({ service, named }: { service: Service; named?: boolean }) {
  const [state, update] = [updateState(service), service.UpdateStatus];
  const details = useDetails<Api["ServiceEntry"]>(service, "").data;
  const delay =
    details?.Spec[details.Update?.Kind === "Rollback" ? "RollbackConfig" : "UpdateConfig"]?.DelayMs ?? 0;
  if (!state || !update) return null;
  const done = Math.min(service.Updated, service.Desired);
  return (
    <div class="padded stack tight">
      <div class="row">
        <div class="title grow">
          {named && (
            <strong class="row">
              <Name text={service.Name} href={serviceLink(service)} />
            </strong>
          )}
          <Status {...state} />
        </div>
        {named && <ActionButton action={steering(service)} />}
      </div>
      {named && service.Image && (
        <span class="muted">
          <Name mono text={imageName(service.Image)} />
        </span>
      )}
      <Bar share={done / Math.max(service.Desired, 1)} tone={state.tone} />
      <p class="row label muted">
        <span class="grow">
          {done} of {count(service.Desired, "task")} updated
          {delay >= 1000 && ` · waits ${duration(delay)} between steps`}
        </span>
        <span>
          Started <Time at={update.StartedAt} />
        </span>
      </p>
      {update.State !== "updating" && update.Message && (
        <p class="muted">
          <Message text={update.Message} />
        </p>
      )}
    </div>
  );
}
