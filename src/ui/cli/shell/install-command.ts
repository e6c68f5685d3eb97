/** The command `install` of the command table. */

export const INSTALL_FLAGS = {
  values: {
    value: "FILE",
    multiple: true,
    help: "chart values, which override the derived or installed ones, and those of earlier files",
    completes: "file",
  },
  links: {
    value: "SUBNET,...",
    help: "the subnets of the replication links, the fastest first (default: derived from the nodes)",
  },
  witness: {
    value: "HOST:PORT",
    help: "use the pair store on two nodes, with this witness server; none risks split brain",
  },
} as const;

export const INSTALL_COMMAND = {
  summary: "install Twinrun with values that suit the cluster",
  usage: "",
  arguments: { min: 0, max: 0 },
  flags: ["values", "links", "witness", "dry-run", "yes", "timeout"],
  flagHelp: {
    "dry-run": "only run the checks, and print the values",
    yes: "enable a missing feature gate of KubeVirt, or change the quorum, without asking",
  },
  waits: { isDefault: true, until: "the pods are ready", timeoutMs: 600_000 },
  details: [
    "Installs the chart that comes with this plugin, and runs doctor. It needs Helm and administrator access. The values go " +
      "to standard output, so that you can keep them in Git, and everything else to standard error.",
    "A new installation gets etcd on three or more nodes; two nodes need --witness. A short-lived pod reads each node's " +
      "addresses, also with --dry-run. If the nodes share one network besides their own, both become replication links. " +
      "Nodes that are annotated with links retain them.",
    "The command asks before it enables a feature gate of KubeVirt, and before it replaces or removes the installed " +
      "witness or store. --witness overrides --values. If you repeat the command, the installed values and links are " +
      "retained. It does not upgrade another release.",
  ],
  examples: [
    { line: "install > values.yaml", summary: "install, and keep the values" },
    { line: "install --witness 192.0.2.9:7400", summary: "on two nodes, with a witness outside the cluster" },
  ],
} as const;
