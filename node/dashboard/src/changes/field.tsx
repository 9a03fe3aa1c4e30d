// One input of a form.
import { useEffect, useId } from "preact/hooks";
import { Select } from "../ui/controls";
import type { Field } from "./change";

/** The value of a field of the kind `file` is a place in this list. */
const files: File[] = [];

export function chosenFile(value: string): File {
  const file = files[Number(value)];
  if (!file) throw new Error("Choose a file.");
  return file;
}

export function isFilled({ kind, optional, choices }: Field, value: string): boolean {
  if (!value.trim()) return optional ?? !!choices;
  if (kind === "integer") return /^\d{1,9}$/.test(value);
  return kind !== "decimal" || Number(value) >= 0;
}

export function Input({
  field,
  value,
  onChange,
}: {
  field: Field;
  value: string;
  onChange: (value: string) => void;
}) {
  const { label, kind, choices, hint } = field;
  const id = useId();
  // An input that is shown again has no file.
  useEffect(() => {
    if (kind === "file") onChange("");
  }, []);
  const shared = {
    id,
    value,
    placeholder: field.placeholder,
    spellcheck: false,
    autocomplete: "off",
    autocapitalize: "off" as const,
    "aria-describedby": hint && `${id}-hint`,
    onInput: (event: { currentTarget: { value: string } }) => onChange(event.currentTarget.value),
  };
  function control() {
    if (choices) return <Select label={label} value={value} choices={choices} onChange={onChange} />;
    if (kind === "lines") return <textarea {...shared} rows={Math.min(value.split("\n").length + 2, 16)} />;
    if (kind === "file") {
      const choose = (file?: File) => onChange(file ? String(files.push(file) - 1) : "");
      return <input id={id} type="file" onChange={(event) => choose(event.currentTarget.files?.[0])} />;
    }
    if (kind === "secret") return <input {...shared} type="password" />;
    return kind ? (
      <input {...shared} type="number" min={0} step={kind === "integer" ? 1 : "any"} />
    ) : (
      <input {...shared} />
    );
  }
  return (
    <div class={field.half ? "field half" : "field"}>
      {choices ? <span>{label}</span> : <label for={id}>{label}</label>}
      {control()}
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  );
}
