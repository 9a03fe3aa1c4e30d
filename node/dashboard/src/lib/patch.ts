// Differences between JSON values. An edit is replayed on the newest spec, so that it loses no other field.

export interface Edit {
  path: string[];
  from: unknown;
  to: unknown;
}

export function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

const own = (record: Record<string, unknown>, key: string) =>
  Object.hasOwn(record, key) ? record[key] : undefined;

export function diff(from: unknown, to: unknown, path: string[] = []): Edit[] {
  if (isRecord(from) && isRecord(to)) {
    return Object.keys({ ...from, ...to }).flatMap((key) =>
      diff(own(from, key), own(to, key), [...path, key]),
    );
  }
  return JSON.stringify(from) === JSON.stringify(to) ? [] : [{ path, from, to }];
}

function withValue(target: unknown, [key, ...rest]: string[], value: unknown): unknown {
  if (key === undefined) return value;
  const record = isRecord(target) ? target : {};
  return { ...record, [key]: withValue(own(record, key), rest, value) };
}

export function patch<T>(target: T, edits: Edit[]): T {
  return edits.reduce((result, edit) => withValue(result, edit.path, edit.to) as T, target);
}
