/**
 * Client of the lab supervisor's socket in build/lab, or in TWINRUN_LAB for a second lab. A request is a JSON line with
 * a command and its arguments, and the response is a {@link LabResponse}.
 */
import { connect, type Socket } from "node:net";
import { join, resolve } from "node:path";
import { Failure } from "../../../src/lib/failure.ts";

export class LabRefusal extends Failure<{ readonly code: "NoLab" | "NotUnderstood" | "NotDone" }> {}

/** One lab for each directory. */
export const labDirectory = resolve(process.env["TWINRUN_LAB"] ?? join(import.meta.dirname, "../../../build/lab"));
/** Socket paths are limited to about 100 characters, so both ends change to its directory first. */
export const socketName = "socket";

export type LabResponse =
  { readonly tag: "done"; readonly text: string } | { readonly tag: "failed"; readonly message: string };

/** Name of the lab's disk image for new VMs. */
export const webImageName = "busybox.img";

/**
 * `two-servers`: node-a is also the control plane, and a witness runs outside the cluster. `witness-node`: both servers have a control
 * plane, and node-w has etcd's third member.
 */
export const labLayouts = ["three-nodes", "two-servers", "witness-node"] as const;
export type LabLayout = (typeof labLayouts)[number];

/** JSON output of the `facts` command. */
export type LabFacts = {
  readonly layout: LabLayout;
  readonly kubeconfigPath: string;
  /** Certificate of the CA that signed the API server's and the console's certificates. */
  readonly authorityPath: string;
  readonly nodeNames: readonly string[];
  /** Network namespace of the client host, attached only to the guest network. */
  readonly clientNamespace: string;
  /** The address at which nodes reach the lab's host. */
  readonly machineAddress: string;
};

/** Sends a command and returns its output. Throws if no lab is running or the command fails. */
export async function sendLabCommand(command: readonly string[]): Promise<string> {
  const socket = await connectToLab();
  socket.write(`${JSON.stringify(command)}\n`);
  let text = "";
  for await (const part of socket.setEncoding("utf8")) {
    text += part as string;
  }
  const response = JSON.parse(text) as LabResponse;
  if (response.tag === "failed") {
    throw new LabRefusal({ code: "NotDone" }, response.message);
  }
  return response.text;
}

/** Returns undefined if no lab is running. */
export const findLab = (): Promise<LabFacts | undefined> =>
  sendLabCommand(["facts"]).then(
    (text) => JSON.parse(text) as LabFacts,
    () => undefined,
  );

function connectToLab(): Promise<Socket> {
  const cwd = process.cwd();
  return new Promise((resolve, reject) => {
    const refuse = (): void => {
      reject(new LabRefusal({ code: "NoLab" }, "no lab is running: start one with make lab"));
    };
    try {
      process.chdir(labDirectory);
      const socket = connect(socketName, () => {
        resolve(socket);
      });
      socket.on("error", refuse);
    } catch {
      refuse();
    } finally {
      process.chdir(cwd);
    }
  });
}
