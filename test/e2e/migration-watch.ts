/** Records and logs the agents' reports on one VM's live protection, in order. */
import { type GuestPair } from "../../src/api/guest-pair.ts";
import { type SideLiveProtection } from "../../src/api/live-protection.ts";
import { kindOf, type KubeObject } from "../../src/platform/kube/kube-object.ts";
import { Reflector } from "../../src/platform/kube/reflector.ts";
import { clientClockMs } from "../lab/clients/conversation.ts";
import { type OrdinaryMachine } from "./ordinary-machine.ts";
import { type Platform } from "./platform.ts";
import { waitUntil } from "./wait-until.ts";

export class MigrationWatch {
  /** The source's reports. */
  readonly reports: SideLiveProtection[] = [];
  /** When it was first reported that the guest runs at the target, by the clients' clock. */
  movedAtMs: number | undefined;
  readonly #machine: OrdinaryMachine;
  readonly #say: (line: string) => void;
  readonly #pairs: Reflector<KubeObject & GuestPair>;
  readonly #said = new Map<string, string>();

  constructor({ cluster }: Platform, machine: OrdinaryMachine, say: (line: string) => void) {
    this.#machine = machine;
    this.#say = say;
    this.#pairs = new Reflector({ cluster, kind: kindOf("twinrun.dev/v1alpha1", "GuestPair") });
    this.#pairs.onChange(() => {
      this.#note();
    });
    this.#pairs.start();
  }

  /** A guest's name is that of its ProtectedVM and some digits. */
  get pair(): GuestPair | undefined {
    return this.#pairs.list().find(({ spec }) => spec.guest.startsWith(`${this.#machine.name}-`));
  }

  /** Waits for the source's first matching report, even if it has since been replaced. */
  waitForReport(what: string, holds: (report: SideLiveProtection) => boolean): Promise<SideLiveProtection> {
    return waitUntil(`the source reports ${what}`, () => this.reports.find(holds));
  }

  stop(): Promise<void> {
    return this.#pairs.stop();
  }

  #note(): void {
    const { name, source, target } = this.#machine;
    for (const { node, role, state, liveProtection } of this.pair?.status?.sides ?? []) {
      if (node === source && liveProtection !== undefined) {
        this.reports.push(liveProtection);
      }
      if (liveProtection?.phase === "Moved" || (node === target && role === "primary")) {
        this.movedAtMs ??= clientClockMs();
      }
      const says = `${role} (${state})${describeReport(liveProtection)}`;
      if (this.#said.get(node) !== says) {
        this.#said.set(node, says);
        this.#say(`  ${name} on ${node}: ${says}`);
      }
    }
  }
}

function describeReport(report: SideLiveProtection | undefined): string {
  const words = [report?.phase, report?.reason, report?.message].filter((word) => word !== undefined);
  return report === undefined ? "" : `, attempt ${report.attempt}: ${words.join(", ")}`;
}
