// Command lines that are safe to paste into a shell.

export function quote(word: string): string {
  if (/^[\w@%+:,./-][\w@%+=:,./-]*$/.test(word)) return word;
  if (!/\p{Cc}/u.test(word)) return `'${word.replaceAll("'", "'\\''")}'`;
  // A terminal would act on a pasted control character, even inside quotes.
  const escape = (character: string) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return `$'${word.replace(/[\p{Cc}'\\]/gu, escape)}'`;
}

export const swarm = (...words: string[]) => ["swarm", ...words].map(quote).join(" ");

export function swarmIn(namespace: string | undefined, ...words: string[]): string {
  return namespace && namespace !== "default" ? swarm("-n", namespace, ...words) : swarm(...words);
}

/** An option with its value, or nothing if the value is empty. */
export const option = (name: string, value: string) => (value ? [name, value] : []);
