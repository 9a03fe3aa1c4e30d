// Builds dist/ from src/. The same sources and lock file always give the same bytes.
import { createHash } from "node:crypto";
import { cpSync, readFileSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { gzipSync } from "node:zlib";
import { build } from "esbuild";

const BUDGET_KIB = 300;
const FONT = "node_modules/@fontsource-variable/inter/files/inter-latin-wght-normal.woff2";

function filesIn(directory) {
  const paths = readdirSync(directory, { recursive: true }).map((name) => `${directory}/${name}`);
  return paths.filter((path) => statSync(path).isFile());
}

function licenses() {
  const { packages } = JSON.parse(readFileSync("package-lock.json", "utf8"));
  const shipped = Object.entries(packages).filter(([path, entry]) => path && !entry.dev);
  const texts = shipped.map(([path, { version }]) => {
    const text = readFileSync(`${path}/LICENSE`, "utf8").trim();
    return `== ${path.replace("node_modules/", "")} ${version} ==\n\n${text}\n`;
  });
  return texts.join("\n");
}

function sourceHashes() {
  const paths = [...filesIn("src"), "build.mjs", "package-lock.json", "tsconfig.json"].sort();
  const hash = (path) => createHash("sha256").update(readFileSync(path)).digest("hex");
  return paths.map((path) => `${hash(path)}  ${path}\n`).join("");
}

rmSync("dist", { recursive: true, force: true });
await build({
  entryPoints: { app: "src/main.tsx", terminal: "src/terminal/main.tsx", theme: "src/first-paint.ts" },
  outdir: "dist",
  bundle: true,
  minify: true,
  legalComments: "none",
  target: ["chrome123", "firefox128", "safari17.5"],
  external: ["*.woff2"],
  preserveSymlinks: true,
});
cpSync("src/static", "dist", { recursive: true });
cpSync(FONT, "dist/inter.woff2");
writeFileSync("dist/licenses.txt", licenses());

const kib = filesIn("dist").reduce((sum, path) => sum + gzipSync(readFileSync(path)).length, 0) / 1024;
writeFileSync("dist/sources.sha256", sourceHashes());
console.log(`dist/ has ${Math.ceil(kib)} of ${BUDGET_KIB} KiB, compressed`);
if (kib > BUDGET_KIB) process.exit(1);
