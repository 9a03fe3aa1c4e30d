// Schedules, makes and ends the backups of a volume. Only administrators may do so.
import { Archive, CalendarClock, CalendarOff } from "lucide-preact";
import { type Api, isRefusal, messageOf, post } from "../../api/client";
import { newPassword } from "../../api/credentials";
import type { Volume } from "../../api/types";
import { option } from "../../lib/command";
import { holders, loadSettings, namespaceOf, volumeCommand } from "../../model/volumes";
import { can, rights } from "../../state/session";
import { Command } from "../../ui/text";
import type { Change, Field } from "../change";
import { offer, offerLoaded } from "../dialog";

type Settings = Api["BackupSettings"];

/** The settings that the form shows and the node returns, with their options. */
const OPTIONS = {
  Target: "--backup-to",
  SecondTarget: "--backup-to",
  Endpoint: "--s3-endpoint",
  Region: "--s3-region",
  Schedule: "--backup-schedule",
  TimeZone: "--backup-timezone",
  Keep: "--backup-keep",
  Mode: "--backup-",
  Pre: "--backup-pre",
};
type Setting = keyof typeof OPTIONS;
type Key = Setting | "AccessKey" | "SecretKey" | "Password";

const mayBackUp = (volume: Volume) =>
  !!rights.value?.Admin && can("create persistentvolumeclaims/data", namespaceOf(volume));

const store = (volume: Volume, body: Settings) =>
  post(`volumes/${volume.ID}/backup/policy`, { namespace: namespaceOf(volume), body });

const isBucket = (target?: string | null) => !!target?.trim().startsWith("s3:");

function fieldsOf(old: Settings): Record<Key, Field> {
  const setting = (key: Setting, label: string, placeholder?: string): Field => ({
    label,
    placeholder,
    value: old[key] ?? undefined,
    optional: !old[key],
    half: true,
  });
  const s3: Partial<Field> = {
    half: true,
    optional: true,
    shownIf: ({ Target, SecondTarget }) => [Target, SecondTarget].some(isBucket),
  };
  const placeholder = [old.Target, old.SecondTarget].some(isBucket) ? "Unchanged" : undefined;
  return {
    Target: {
      label: "Target",
      value: old.Target ?? "",
      hint: "A node, another-node, the absolute path of a directory, or s3://BUCKET/PATH",
    },
    SecondTarget: { label: "Second target", value: old.SecondTarget ?? "", optional: true },
    Endpoint: { ...setting("Endpoint", "S3 endpoint", "AWS"), ...s3 },
    Region: { ...setting("Region", "Region", "us-east-1"), ...s3 },
    AccessKey: { label: "Access key", placeholder, ...s3 },
    SecretKey: { label: "Secret key", kind: "secret", placeholder, ...s3 },
    Schedule: setting("Schedule", "Schedule", "0 2 * * *"),
    TimeZone: setting("TimeZone", "Time zone", "UTC"),
    Keep: setting("Keep", "Keep", "hours=24,daily=7,weekly=4"),
    Mode: {
      label: "Writing tasks",
      value: old.Mode ?? "freeze",
      half: true,
      choices: [
        ["freeze", "Freeze briefly"],
        ["stop", "Stop briefly"],
        ["live", "Keep running"],
      ],
    },
    Pre: {
      label: "Command before each backup",
      value: old.Pre ?? "",
      kind: old.Pre?.includes("\n") ? "lines" : undefined,
      optional: true,
    },
    Password: {
      label: "Password",
      kind: "secret",
      optional: true,
      placeholder: old.Target ? "Unchanged" : "A new one",
      hint: "If the target has earlier backups, enter their password",
    },
  };
}

/** The visible fields that the user has changed. The node keeps all other settings. */
function edited(fields: Record<Key, Field>, values: Record<Key, string>): Partial<Record<Key, string>> {
  const changed = (Object.keys(fields) as Key[]).filter(
    (key) =>
      (fields[key].shownIf?.(values) ?? true) && values[key].trim() !== (fields[key].value ?? "").trim(),
  );
  return Object.fromEntries(changed.map((key) => [key, values[key].trim()]));
}

function scheduling(volume: Volume, old: Settings): Change<Key> {
  const fields = fieldsOf(old);
  const drawn = newPassword();
  let mayBeStored = false;

  async function apply(body: Settings) {
    if (body.Password) mayBeStored = false;
    // Someone else may have set up the backups meanwhile, and their password has to stay.
    if (body.Password || (await loadSettings(volume)).Target) return store(volume, body);
    try {
      mayBeStored = true;
      return await store(volume, { ...body, Password: drawn });
    } catch (error) {
      mayBeStored = !isRefusal(error);
      if (!mayBeStored) throw error;
      throw new Error(
        `The settings may be stored, so keep their password \`${drawn}\`. ${messageOf(error)}`,
        { cause: error },
      );
    }
  }

  return {
    title: `Backups of ${volume.Spec.Name}`,
    verb: "Save",
    done: "Backups scheduled",
    fields,
    plan: (values) => {
      const body = edited(fields, values);
      const { AccessKey, SecretKey, Password, ...open } = body;
      // The command takes both targets if one of them changes.
      const { Target, SecondTarget, ...others } = open;
      const targets = (Target ?? SecondTarget) === undefined ? [] : [values.Target, values.SecondTarget];
      const options = [
        ...targets.flatMap((it) => option(OPTIONS.Target, it.trim())),
        ...(Object.entries(others) as [Setting, string][]).flatMap(([key, value]) =>
          key === "Mode" ? [OPTIONS.Mode + value] : [OPTIONS[key], value],
        ),
        ...option("--s3-credentials-file", (AccessKey ?? SecretKey) ? "KEY_FILE" : ""),
        ...option("--backup-password-file", Password ? "PASSWORD_FILE" : ""),
      ];
      return {
        effect:
          options.length === 0
            ? "Nothing has changed yet."
            : body.Target
              ? "The first backup to this target starts at once."
              : old.IsInherited
                ? "The volume no longer follows the default policy."
                : "The settings apply from the next backup.",
        differences: (Object.keys(body) as Key[]).map((key) => ({
          Field: fields[key].label,
          From: old[key] || undefined,
          To: key in open ? body[key] || undefined : "(hidden)",
        })),
        command: volumeCommand(volume, "update", volume.Spec.Name, ...options),
        apply: () => apply(body as Settings),
        result: () =>
          mayBeStored && (
            <>
              <p>Keep the password of the backups outside the cluster.</p>
              <Command plain text={drawn} />
            </>
          ),
      };
    },
  };
}

export const scheduleBackups = (volume: Volume) =>
  mayBackUp(volume) &&
  offerLoaded("Schedule backups", CalendarClock, async () => scheduling(volume, await loadSettings(volume)));

export const backUp = (volume: Volume) =>
  mayBackUp(volume) &&
  !!volume.Status?.Backup &&
  holders(volume).length > 0 &&
  offer("Back up", Archive, {
    title: `Back up ${volume.Spec.Name}`,
    verb: "Back up",
    done: `Backed up ${volume.Spec.Name}`,
    plan: () => ({
      effect: "A backup starts now, with the settings of the schedule. It goes on if you close this dialog.",
      command: volumeCommand(volume, "backup", "now", volume.Spec.Name),
      apply: () => post(`volumes/${volume.ID}/backup/points`, { namespace: namespaceOf(volume), body: {} }),
    }),
  });

export const endBackups = (volume: Volume) =>
  mayBackUp(volume) &&
  !!volume.Status?.Backup &&
  offer("Turn off backups", CalendarOff, {
    title: `Turn off the backups of ${volume.Spec.Name}`,
    verb: "Turn off",
    done: "Backups turned off",
    danger: true,
    typedName: volume.Spec.Name,
    plan: () => ({
      effect: "The volume gets no more backups. The earlier ones stay at their target.",
      command: volumeCommand(volume, "update", volume.Spec.Name, "--backup-off"),
      apply: () => store(volume, { Target: "" }),
    }),
  });
