/** The commands of the command table for a server that is lost or has to go. */
export const PAIR_SUBCOMMANDS = ["status", "force-sole"] as const;

export const SERVER_COMMANDS = {
  "replace-server": {
    summary: "remove a working or lost server, so that a new one can take its place",
    usage: "NODE",
    arguments: { min: 1, max: 1, completes: "node" },
    flags: ["to", "dry-run", "yes", "wait", "timeout"],
    flagHelp: {
      to: "the name of the new server (default: the same)",
      "dry-run": "only run the checks, and print what would be done",
    },
    waits: { isDefault: true, until: "the old server is removed", timeoutMs: 3_600_000 },
    details: [
      "Checks that each VM has a current copy on another node, and shows what it will do. A working server is evacuated, and " +
        "you are asked to power it off. The command then revokes its certificates, and deletes its Node and the local volumes " +
        "of its replicas. With --to, it also renames the server in each spec.placement.",
      "Repeat the command after an interruption or --no-wait. It needs administrator access.",
    ],
    examples: [
      { line: "replace-server node-b", summary: "make way for a new server of the same name" },
      { line: "replace-server node-b --to node-c --dry-run", summary: "show what a change to node-c would do" },
    ],
  },
  pair: {
    summary: "show a server of the pair store, or let it continue alone",
    usage: "status|force-sole NODE",
    arguments: { min: 2, max: 2, first: PAIR_SUBCOMMANDS },
    flags: ["yes"],
    details: [
      "force-sole is for a store that waits for a server that is lost for good. Name the remaining one. If the other still " +
        "runs, the result is split brain. Both subcommands need permission for pods/exec in Twinrun's namespace.",
    ],
    examples: [
      { line: "pair status node-b", summary: "which server decides, the links and the witness, as JSON" },
      { line: "pair force-sole node-b", summary: "shows what may be lost, and asks you to type the node's name" },
    ],
  },
  "accept-content": {
    summary: "declare a replica's volumes good, after you have restored them by hand",
    usage: "NAME NODE",
    arguments: { min: 2, max: 2, completes: "protectedVm" },
    flags: ["yes"],
    details: [
      "The replica on that node then counts as Consistent. If it is the owner, the VM boots from it. The command is refused " +
        "while the VM runs, and needs permission for pods/exec in Twinrun's namespace.",
    ],
    examples: [
      { line: "accept-content web node-a", summary: "shows both replicas, and asks you to type the VM's name" },
    ],
  },
} as const;
