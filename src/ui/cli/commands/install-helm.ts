/** The Helm commands of `install`, on the chart that comes with the plugin. */
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { parse } from "yaml";
import { CliFailure } from "../../../lib/cli-failure.ts";
import { isJson, type Json, readObject } from "../../../lib/json-merge.ts";
import { HELM_RELEASE, type InstalledRelease } from "../../core/install-plan.ts";
import { redactText } from "../../doctor/redaction.ts";
import type { Session } from "../shell/session.ts";

const CHART = fileURLToPath(new URL("../../../../charts/twinrun", import.meta.url));
const OUTPUT_BYTES_MAX = 64 * 2 ** 20;

export const readChartSchema = (): Json => JSON.parse(readFileSync(join(CHART, "values.schema.json"), "utf8")) as Json;

/** Values go through standard input, because they may have secrets. */
function runHelm(
  { invocation, systemNamespace, signal }: Session,
  args: readonly string[],
  values?: Json,
): Promise<string> {
  const flags = Object.entries({
    namespace: systemNamespace,
    kubeconfig: invocation.texts.get("kubeconfig"),
    "kube-context": invocation.texts.get("context"),
    values: values && "-",
  }).flatMap(([name, value]) => (value === undefined ? [] : [`--${name}=${value}`]));
  // These variables would direct Helm to another cluster than the one that was checked.
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("HELM_KUBE")));
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const options = { env, maxBuffer: OUTPUT_BYTES_MAX };
    const child = execFile("helm", [...args, ...flags], options, (error, stdout, stderr) => {
      signal.removeEventListener("abort", cancel);
      if (error === null) {
        resolve(stdout);
      } else if (error.code === "ENOENT") {
        reject(new CliFailure("Failed", "helm is not on the PATH: run the bundle's load.sh, or see https://helm.sh"));
      } else {
        // Helm quotes a value that it refuses.
        const reason = redactText(stderr.trim() || error.message);
        reject(new CliFailure("Failed", `helm ${args[0] ?? ""} failed: ${reason}`));
      }
    });
    // The option `signal` would close Helm's output. Helm could die of that before it marks the release as failed, and a pending
    // release refuses every later command.
    const cancel = (): void => void child.kill();
    signal.addEventListener("abort", cancel);
    // If Helm exits without reading, the callback reports why.
    child.stdin?.on("error", () => undefined).end(values && JSON.stringify(values));
  });
}

type Revision = {
  readonly revision: number;
  readonly status: string;
  readonly app_version: string;
  readonly description: string;
};

async function readValues(session: Session, revision: number): Promise<Json> {
  const text = await runHelm(session, ["get", "values", HELM_RELEASE, `--revision=${revision}`, "--output=json"]);
  const values: unknown = JSON.parse(text);
  return isJson(values) ? values : {};
}

/** A refused upgrade is the latest revision, but the values in effect are those of the deployed one. */
export async function readInstalledRelease(session: Session): Promise<InstalledRelease | undefined> {
  const history = await runHelm(session, ["history", HELM_RELEASE, "--output=json"]).catch((error: unknown) => {
    if (error instanceof CliFailure && error.message.includes("release: not found")) {
      return "[]";
    }
    throw error;
  });
  const revisions = JSON.parse(history) as readonly Revision[];
  const latest = revisions.at(-1);
  if (latest === undefined || latest.status === "uninstalled") {
    return undefined;
  }
  if (latest.status !== "deployed" && latest.status !== "failed") {
    const command = `helm history ${HELM_RELEASE} --namespace ${session.systemNamespace}`;
    throw new CliFailure("Refused", `the Helm release is ${latest.status}: let that finish, or see ${command}`);
  }
  const { revision, app_version: version } = revisions.findLast(({ status }) => status === "deployed") ?? latest;
  const failed = revisions.findLast(
    (each) => each.revision > revision && !each.description.includes("pre-upgrade hooks failed"),
  )?.revision;
  return {
    version,
    isDeployed: latest.status === "deployed",
    values: await readValues(session, revision),
    unfinished: failed === undefined ? undefined : { revision: failed, values: await readValues(session, failed) },
  };
}

/** Returns the agents' pod spec. Helm renders the whole chart for it, so invalid values fail before anything has changed. */
export async function renderAgentPod(session: Session, values: Json, kubernetesVersion: string): Promise<Json> {
  const flags = [`--kube-version=${kubernetesVersion}`];
  const args = ["template", HELM_RELEASE, CHART, "--show-only=templates/agent/daemonset.yaml", ...flags];
  const text = await runHelm(session, args, values);
  return readObject(parse(text), "spec", "template", "spec");
}

/** Returns the chart's notes, which have the warnings for these values. */
export async function applyChart(session: Session, values: Json): Promise<string> {
  const output = await runHelm(session, ["upgrade", HELM_RELEASE, CHART, "--install", "--reset-values"], values);
  return output.replace(/^.*?^NOTES:\n/ms, "");
}
