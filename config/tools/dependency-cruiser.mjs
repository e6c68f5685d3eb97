/** Import rules. Subfolders are listed from the lowest layer up: none may import a later one. */
const layers = {
  src: [
    ...["lib", "api", "platform", "replication", "cluster"],
    ...["recovery", "live-protection", "monitoring", "transfer"],
    ...["agent", "operator", "ui", "main"],
  ],
  "src/platform": ["telemetry", "linux", "net", "kube", "memory", "qemu"],
  "src/replication": ["core", "quorum", "engine"],
  "src/replication/engine": ["disks", "journal", "network", "guest", "volumes", "session", "changes", "growth"],
  "src/cluster": ["core", "informers", "certificates", "hook"],
  "src/cluster/core": ["faults", "objects", "guest", "pair", "sides"],
  "src/recovery": ["api", "core", "client", "courier", "freeze", "agent", "operator", "vault"],
  "src/recovery/core": ["wire", "node", "plan"],
  "src/recovery/vault": ["store", "machine", "s3", "guests", "server", "cli"],
  "src/live-protection": ["core", "migrator"],
  "src/monitoring": ["api", "core", "prober", "agent", "operator", "hardware", "watchdog"],
  "src/monitoring/core": ["slowdown", "probing"],
  "src/transfer": ["core", "files", "volume", "steps", "local"],
  "src/agent": ["api", "core", "assignments", "launch"],
  "src/operator": ["core", "services", "streams"],
  "src/ui": ["api", "core", "doctor", "console", "cli", "web"],
  "src/ui/cli": ["shell", "display", "commands"],
  "src/ui/web": ["components", "pages", "transfer"],
};
/** Folders in the same layer, which must not import each other. */
const peers = [
  ["recovery", "live-protection", "monitoring", "transfer"],
  ["agent", "operator", "ui"],
];
/** Modules that a program must not load, directly or transitively. */
const neverLoads = {
  // These would add memory use and startup time for every guest.
  "src/main/(engine|courier)": "node_modules/(zod|pako|@noble/hashes)/|^src/platform/kube/",
  // The prober runs in tenant namespaces and does not use the Kubernetes API.
  "src/main/prober": "node_modules/koffi/|^src/platform/kube/",
  "src/main/(agent|operator|quorum|console|hook|watchdog)": "node_modules/koffi/",
  "src/ui/web/main": "^src/platform/(?!kube/yaml-documents)",
};
const pure = "^src/lib/|^src.*/(api|core)/";
/** The published types of Kubernetes and KubeVirt objects. */
const objectTypes = "node_modules/(@kubernetes/client-node/dist/gen/models|@kubevirt-ui-ext/kubevirt-api)/";
const test = "[.]test[.]ts$";

export default {
  forbidden: [
    { name: "no-cycles", severity: "error", from: { path: "^src/" }, to: { circular: true } },
    {
      name: "no-cycles-in-tests",
      comment: "Simulation modules may import each other's types, but must have no cycle at run time.",
      severity: "error",
      from: { path: "^test/" },
      to: { circular: true, viaOnly: { dependencyTypesNot: ["type-only"] } },
    },
    {
      name: "no-orphans",
      comment: "Unused file. test/tidy.test.ts also checks that every file is reachable.",
      severity: "error",
      from: { orphan: true, path: "^src/", pathNot: `^src/(main|lib|ui/web)/|${test}` },
      to: {},
    },
    {
      name: "pure-folders-do-no-io",
      comment:
        "lib, and every api and core, are pure: no Node modules, no packages except pako, @noble/hashes, @exodus/bytes, temporal-polyfill, and zod in api.",
      severity: "error",
      from: { path: pure, pathNot: test },
      to: {
        dependencyTypes: ["core", "npm"],
        pathNot: ["node_modules/(zod|pako|@noble/hashes|@exodus/bytes|temporal-polyfill)/", objectTypes],
      },
    },
    {
      name: "object-types-are-not-loaded",
      comment: "Use `import type`. KubeVirt's package is a devDependency, so a release does not have it.",
      severity: "error",
      from: { path: "^src/" },
      to: { path: objectTypes, dependencyTypesNot: ["type-only"] },
    },
    {
      name: "zod-only-at-the-border",
      comment: "External input is validated in api; other code relies on types.",
      severity: "error",
      from: { path: "^src/lib/|/core/" },
      to: { path: "node_modules/zod/" },
    },
    {
      name: "ffi-only-in-memory",
      comment: "FFI calls can silently corrupt a process, so they are confined for review.",
      severity: "error",
      from: {
        pathNot: [
          "^src/platform/memory/|^node_modules/",
          "^test/(fixtures/replication/fake-guest|fuzz/engine/fuzzed-pod[.]ts$|kvm/swap[.]ts$)",
        ],
      },
      to: { path: "node_modules/koffi/" },
    },
    {
      name: "only-declared-packages",
      comment: "A package must be listed in package.json, and src must not need a devDependency (src/ui/web is built).",
      severity: "error",
      from: { path: "^src/", pathNot: `^src/ui/web/|${test}` },
      to: { dependencyTypes: ["npm-dev", "npm-no-pkg", "npm-unknown"], pathNot: objectTypes },
    },
    {
      name: "resolvable",
      comment: "The imported file or package does not exist.",
      severity: "error",
      from: {},
      to: { couldNotResolve: true },
    },
    {
      name: "nothing-imports-main",
      comment: "Files in main are entry points and must not be imported.",
      severity: "error",
      from: { pathNot: "^src/main/" },
      to: { path: "^src/main/" },
    },
    {
      name: "tests-stay-out",
      comment: "src must not import tests.",
      severity: "error",
      from: { path: "^src/", pathNot: test },
      to: { path: `^test/|${test}` },
    },
    {
      name: "pure-folders-use-pure-folders",
      severity: "error",
      from: { path: pure, pathNot: test },
      to: { path: "^src/", pathNot: pure },
    },
    ...Object.entries(layers).flatMap(([parent, folders]) =>
      folders.slice(0, -1).map((folder, index) => {
        const beside = parent === "src" ? (peers.find((each) => each.includes(folder)) ?? []) : [];
        const others = [...beside.filter((each) => each !== folder), ...folders.slice(index + 1)];
        return {
          name: `${parent}/${folder}-uses-only-what-it-may`.slice("src/".length).replaceAll("/", "-"),
          severity: "error",
          from: { path: `^${parent}/${folder}/`, pathNot: test },
          to: { path: `^${parent}/(${others.join("|")})/` },
        };
      }),
    ),
    ...Object.entries(neverLoads).map(([program, path]) => ({
      name: "programs-load-only-what-they-may",
      severity: "error",
      from: { path: `^${program}[.]tsx?$` },
      to: { path, reachable: true },
    })),
  ],
  options: {
    tsPreCompilationDeps: true,
    tsConfig: { fileName: "tsconfig.json" },
    doNotFollow: { path: "node_modules" },
    enhancedResolveOptions: { exportsFields: ["exports"], conditionNames: ["import", "node", "default", "types"] },
  },
};
