// Splits a line at its ANSI colour codes. All other control sequences are dropped.

export interface Piece {
  text: string;
  classes: string;
}

const SEQUENCE =
  // eslint-disable-next-line no-control-regex -- escape sequences are the subject here
  /\x1b\[([\d;]*)m|\x1b\[[0-?]*[ -/]*[@-~]|\x1b\][^\x07\x1b]*(?:\x07|\x1b\\)?|[\x00-\x08\x0a-\x1f\x7f\u202a-\u202e\u2066-\u2069]/g;
const COLOURS = ["grey", "red", "green", "yellow", "blue", "magenta", "cyan", "plain"];

export const plainText = (line: string) => line.replace(SEQUENCE, "");

export function pieces(line: string): Piece[] {
  const found: Piece[] = [];
  let [colour, weight, from] = ["plain", "plain", 0];
  const take = (to: number) => {
    if (to > from) found.push({ text: line.slice(from, to), classes: `ansi-${colour} ansi-${weight}` });
  };
  for (const match of line.matchAll(SEQUENCE)) {
    take(match.index);
    from = match.index + match[0].length;
    const codes = match[1]?.split(";").map(Number) ?? [];
    for (let code = codes.shift(); code !== undefined; code = codes.shift()) {
      if (code === 0 || code === 39) colour = "plain";
      if (code === 0 || code === 22) weight = "plain";
      if (code === 1 || code === 2) weight = code === 1 ? "bold" : "grey";
      if ((code >= 30 && code <= 37) || (code >= 90 && code <= 97)) colour = COLOURS[code % 10] ?? "plain";
      // Arbitrary colours could be unreadable in a theme, so their arguments are skipped.
      if (code === 38 || code === 48) codes.splice(0, codes[0] === 5 ? 2 : 4);
    }
  }
  take(line.length);
  return found;
}
