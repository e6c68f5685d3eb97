/**
 * A lab that goes on running for a person: a Kubernetes of three nodes, the stand-in for KubeVirt, Twinrun installed by its chart.
 * `make lab`, `make lab-down`, and what can happen to it.
 *
 * usage: lab-command.ts up        starts it, and says how to use it
 *        lab-command.ts down      nothing of it stays
 *        lab-command.ts help      all that can be done with it, with its names in place
 *
 * The lab belongs to one process of its own, lab-supervisor.ts, which `up` leaves behind. It takes commands on a socket
 * (lab-socket.ts) and ends everything when it is told to, or by SIGTERM; killed with -9 it takes the nodes with it. Beside the
 * socket is what a person needs: `env` to be sourced, `guest.yaml` to be applied.
 *
 * This file imports little: loading the lab's code takes seconds of CPU time away from the VMs just before a fault.
 */
import { spawn } from "node:child_process";
import { closeSync, mkdirSync, openSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { askLab, LabRefusal, labDirectory } from "./lab-socket.ts";

/** Starts the supervisor and leaves it behind. */
async function up(): Promise<void> {
  mkdirSync(labDirectory, { recursive: true });
  const running = await askLab(["help"]).catch(() => undefined);
  if (running !== undefined) {
    print(running);
    return;
  }
  const logPath = join(labDirectory, "log");
  const log = openSync(logPath, "w");
  const supervisor = spawn(process.execPath, [join(import.meta.dirname, "lab-supervisor.ts")], {
    detached: true,
    stdio: ["ignore", log, log, "ipc"],
  });
  closeSync(log);
  await new Promise<void>((resolve, reject) => {
    supervisor.on("message", (message: { tag: string; line?: string; text?: string }) => {
      print(message.line === undefined ? `\n${message.text ?? ""}` : `lab: ${message.line}`);
      if (message.tag === "ready") {
        resolve();
      }
    });
    supervisor.on("exit", () => {
      const said = readFileSync(logPath, "utf8").trim();
      reject(new LabRefusal({ code: "NotDone" }, `the lab did not start:\n${said}`));
    });
  });
  supervisor.unref();
}

async function down(): Promise<void> {
  try {
    await askLab(["down"]);
    print("the lab is gone");
  } catch {
    const { removeDeadLabs } = await import("../hosts.ts");
    await removeDeadLabs(print);
    print("no lab runs");
  }
}

const print = (line: string): void => {
  process.stdout.write(`${line.trimEnd()}\n`);
};

const [name = "help", ...args] = process.argv.slice(2);
try {
  switch (name) {
    case "up":
      await up();
      break;
    case "down":
      await down();
      break;
    default:
      // The supervisor is elsewhere.
      print(await askLab(name === "import" ? [name, ...args.map((path) => resolve(path))] : [name, ...args]));
  }
} catch (cause) {
  process.stderr.write(`lab: ${cause instanceof Error ? cause.message : String(cause)}\n`);
  process.exit(1);
}
