/** Command-line flags of the agent. Their values are validated together with the configuration file that they override. */
import { type ProgramSpec, TLS_FLAGS } from "../lib/flag-table.ts";

export const AGENT_PROGRAM = {
  name: "twinrun agent",
  summary: "Runs the agent of this host. Flags override the fields of the configuration file.",
  flags: {
    config: { value: "FILE", help: "the configuration file" },
    node: { value: "NAME", help: "the name of this node, as in its certificate" },
    "run-directory": { value: "DIR", help: "the directory for sockets and runtime state" },
    "state-directory": { value: "DIR", help: "the directory for state that survives a reboot" },
    assignments: { value: "FILE", help: 'the assignment file, or "kubernetes" to read GuestPairs' },
    namespace: { value: "NAMESPACE", help: "the namespace of the GuestPairs" },
    kubeconfig: { value: "FILE", help: "the kubeconfig; not needed in a pod" },
    context: { value: "NAME", help: "the kubeconfig context" },
    "pod-logs-directory": { value: "DIR", help: "the kubelet's directory of pod logs (default: /var/log/pods)" },
    "quorum-service": { value: "NAME", help: "the Service of the quorum servers" },
    quorum: { value: "HOST:PORT", multiple: true, help: "a quorum server" },
    watchdog: { value: "HOST:PORT", multiple: true, help: "a watchdog to report to" },
    ...TLS_FLAGS,
    shim: { value: "FILE", help: "the library to preload into QEMU" },
    "heartbeat-port": { value: "PORT", help: "the port for heartbeats between agents" },
    uplink: { value: "NAME", multiple: true, help: "an interface over which clients reach the VMs" },
    "no-relax-conntrack": { help: "do not set the sysctl net.netfilter.nf_conntrack_tcp_be_liberal" },
    "verify-window": { value: "WINDOW", help: 'when weekly verifications may start, such as "22:00-05:00 UTC"' },
    metrics: { value: "HOST:PORT", help: "the listen address for metrics" },
    "trace-directory": { value: "DIR", help: "the directory for engine traces" },
    "cache-directory": { value: "DIR", help: "the engines' compile cache (default: .cache in the run directory)" },
    "log-level": { value: "LEVEL", help: "debug, info, warn, error or silent (default: info)" },
    "stop-timeout-ms": { value: "MS", help: "the timeout for switchovers when the agent stops (default: 20000)" },
    engine: { value: "FILE", help: "the engine program (default: the one of this release)" },
    check: { help: "only check the configuration, the assignments and the running VMs, such as before an upgrade" },
    successor: { help: "wait until the agent that uses the run directory exits, then take over" },
    // A port cannot show this, because the previous agent listens on the same one.
    "started-link": { value: "PATH", help: "a symbolic link that resolves only while this is the node's active agent" },
  },
} as const satisfies ProgramSpec;
