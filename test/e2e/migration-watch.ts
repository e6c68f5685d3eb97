/** Records and logs the agents' reports on one VM's live protection, in order. */
import type { GuestPair } from "../../src/api/guest-pair.ts";
import type { SideLiveProtection } from "../../src/api/live-protection.ts";
import { kindOf, type KubeObject } from "../../src/platform/kube/kube-object.ts";
import { Reflector } from "../../src/platform/kube/reflector.ts";
import { clientClockMs } from "../lab/clients/client-session.ts";
import type { OrdinaryMachine } from "./ordinary-machine.ts";
import type { Platform } from "./platform.ts";
import { waitUntil } from "./wait-until.ts";

export class MigrationWatch {
  /** The source's reports. */
  readonly reports: SideLiveProtection[] = [];
  /** When it was first reported that the guest runs at the target, by the clients' clock. */
  movedAtMs: number | undefined;
  readonly #machine: OrdinaryMachine;
  readonly #log: (line: string) => void;
  readonly #pairs: Reflector<KubeObject & GuestPair>;
  readonly #lastLogged = new Map<string, string>();

  constructor({ cluster }: Platform, machine: OrdinaryMachine, log: (line: string) => void) {
    this.#machine = machine;
    this.#log = log;
    this.#pairs = new Reflector({ cluster, kind: kindOf("twinrun.dev/v1alpha1", "GuestPair") });
    this.#pairs.onChange(() => {
      this.#record();
    });
    this.#pairs.start();
  }

  /** A guest's name is that of its ProtectedVM and some digits. */
  get pair(): GuestPair | undefined {
    return this.#pairs.list().find(({ spec }) => spec.guest.startsWith(`${this.#machine.name}-`));
  }

  /** Waits for the source's first matching report, even if it has since been replaced. */
  waitForReport(what: string, condition: (report: SideLiveProtection) => boolean): Promise<SideLiveProtection> {
    return waitUntil(`the source reports ${what}`, () => this.reports.find(condition));
  }

  stop(): Promise<void> {
    return this.#pairs.stop();
  }

  #record(): void {
    const { name, source, target } = this.#machine;
    for (const { node, role, state, liveProtection } of this.pair?.status?.sides ?? []) {
      if (node === source && liveProtection !== undefined) {
        this.reports.push(liveProtection);
      }
      if (liveProtection?.phase === "Moved" || (node === target && role === "primary")) {
        this.movedAtMs ??= clientClockMs();
      }
      const message = `${role} (${state})${formatReport(liveProtection)}`;
      if (this.#lastLogged.get(node) !== message) {
        this.#lastLogged.set(node, message);
        this.#log(`  ${name} on ${node}: ${message}`);
      }
    }
  }
}

function formatReport(report: SideLiveProtection | undefined): string {
  const parts = [report?.phase, report?.reason, report?.message].filter((part) => part !== undefined);
  return report === undefined ? "" : `, attempt ${report.attempt}: ${parts.join(", ")}`;
}
