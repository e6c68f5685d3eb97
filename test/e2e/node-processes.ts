/** The processes of one node of the lab, as that node's own /proc shows them. Nothing outside of the node is ever among them. */
import { readdirSync, readFileSync } from "node:fs";
import { present } from "../../src/lib/assert.ts";
import type { KubernetesLab } from "../lab/kubernetes/lab.ts";

/** The node's root directory, as seen from the host. */
export const rootOfNode = (lab: KubernetesLab, node: string): string =>
  `/proc/${present(lab.node(node).initPid, `${node} has power`)}/root`;

export class NodeProcess {
  readonly #lab: KubernetesLab;
  readonly #node: string;
  readonly #pid: string;
  /** This path is invalid once the node has lost power, even after its next boot. */
  readonly #directory: string;

  private constructor(lab: KubernetesLab, node: string, pid: string) {
    this.#lab = lab;
    this.#node = node;
    this.#pid = pid;
    this.#directory = `${rootOfNode(lab, node)}/proc/${pid}`;
  }

  /** Lists the processes with a matching argument, or none if the node is powered off. */
  static list(lab: KubernetesLab, node: string, argument: RegExp): NodeProcess[] {
    const entries = lab.isPoweredOn(node) ? readdirSync(`${rootOfNode(lab, node)}/proc`) : [];
    const all = entries.filter((entry) => /^\d+$/.test(entry)).map((pid) => new NodeProcess(lab, node, pid));
    return all.filter((each) =>
      each
        .read("cmdline")
        .split("\0")
        .some((arg) => argument.test(arg)),
    );
  }

  /** A file of its directory in /proc; empty when it has ended. */
  read(file: string): string {
    try {
      return readFileSync(`${this.#directory}/${file}`, "utf8");
    } catch {
      return "";
    }
  }

  get state(): "alive" | "frozen" | "ended" {
    const letter = /^State:\s+(\S)/m.exec(this.read("status"))?.[1] ?? "X";
    return "XZ".includes(letter) ? "ended" : letter === "T" ? "frozen" : "alive";
  }

  async signal(name: "KILL" | "STOP" | "CONT"): Promise<void> {
    await this.#lab.nodeExec(this.#node, ["sh", "-c", `kill -${name} ${this.#pid}`]);
  }
}
