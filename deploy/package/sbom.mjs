// sbom.mjs PROGRAM VERSION: prints a CycloneDX document with the crates of a program and the npm packages of its dashboard.
// `cargo tree` resolves features for this platform, so crates that are only in the lock file are left out.
import { execFileSync } from "node:child_process";

function run(line) {
  const [program, ...args] = line.split(" ");
  return execFileSync(program, args, { encoding: "utf8", maxBuffer: 1 << 26 });
}

const [program, version] = process.argv.slice(2);
const tree = run(`cargo tree --locked -p ${program} --edges normal,no-proc-macro --prefix none --format {p}|{l}|`);
// The crates of this repository have a path after their version, and do not match.
const crates = [...tree.matchAll(/^(\S+) v([^ |]+)\|(.*)\|/gm)].map(([, name, version, license]) => ({
  name,
  version,
  purl: `pkg:cargo/${name}@${encodeURIComponent(version)}`,
  licenses: license ? [{ expression: license.replace(/ ?\/ ?/g, " OR ") }] : [],
}));

const npm = "npm --prefix src/interfaces/dashboard/web sbom --package-lock-only --omit dev --sbom-format cyclonedx";
const web = program === "ampora" ? JSON.parse(run(npm)).components : [];
const components = new Map();
for (const { name, version, purl, licenses } of [...crates, ...web]) {
  components.set(purl, { type: "library", name, version, purl, licenses });
}

const document = {
  bomFormat: "CycloneDX",
  specVersion: "1.5",
  version: 1,
  metadata: { component: { type: "application", name: program, version } },
  components: [...components.keys()].sort().map((purl) => components.get(purl)),
};
console.log(JSON.stringify(document, null, 2));
