// licenses.mjs SBOM: prints the licence and notice files of its components, each distinct text once.
// The npm packages are read from the directory in which `cargo build` installed them.
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";

const readJson = (path) => JSON.parse(readFileSync(path, "utf8"));
const cargo = JSON.parse(execFileSync("cargo", ["metadata", "--locked", "--format-version=1"], { maxBuffer: 1 << 26 }));
const web = join(cargo.target_directory, "dashboard");
const modules = Object.entries(readJson(join(web, "package-lock.json")).packages);

function directoryOf({ name, version, purl }) {
  if (purl.startsWith("pkg:cargo/")) {
    return dirname(cargo.packages.find((crate) => crate.name === name && crate.version === version).manifest_path);
  }
  const [path] = modules.find(([path, module]) => path.endsWith(`node_modules/${name}`) && module.version === version);
  return join(web, path);
}

function textsOf(component) {
  // Crates keep the licences of bundled C code in subdirectories.
  const texts = readdirSync(directoryOf(component), { recursive: true, withFileTypes: true })
    .filter((file) => file.isFile() && /^(licen[cs]e|copying|notice)(-[\w-]+(\.\d)?)?(\.md|\.txt)?$/i.test(file.name))
    .map((file) => readFileSync(join(file.parentPath, file.name), "utf8").trim());
  const declared = (component.licenses ?? []).map((entry) => entry.expression ?? entry.license.id).join(", ");
  return texts.length > 0 ? new Set(texts.sort()) : [`Published under ${declared}, without a licence file.`];
}

const namesByText = new Map();
for (const component of readJson(process.argv[2]).components) {
  for (const text of textsOf(component)) {
    namesByText.set(text, [...(namesByText.get(text) ?? []), `${component.name} ${component.version}`]);
  }
}
for (const [text, names] of namesByText) {
  console.log(`${"=".repeat(80)}\n${names.join("\n")}\n\n${text}\n`);
}
