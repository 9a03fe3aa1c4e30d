// Bytes as the API encodes them, and files that the browser saves.
import { MINUTE } from "./format";

export const fromBase64 = (text: string) => Uint8Array.from(atob(text), (it) => it.charCodeAt(0));
export const toBase64 = (data: Uint8Array) =>
  btoa(Array.from(data, (it) => String.fromCharCode(it)).join(""));

export function saveFile(name: string, parts: BlobPart[]) {
  // With the type of a text, a browser may add .txt to the name.
  const href = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), MINUTE);
}
