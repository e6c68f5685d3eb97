/** The operator configuration that results from the chart's OpenTelemetry values. */
import { describe, expect, test } from "@jest/globals";
import { parseOperatorFlags } from "../../src/operator/operator-flags.ts";
import { findRemedy } from "../lab/kubernetes/programs.ts";
import { findPodSpec, type Json, renderChart, templateChart } from "./chart.ts";

const remedy = findRemedy(["helm"]);
if (remedy !== undefined) {
  process.stderr.write(`SKIPPED in otlp.test.ts: ${remedy}\n`);
}

function renderOperator(otlp: Json | null): object {
  const spec = findPodSpec(renderChart({ monitoring: { otlp } }), "Deployment twinrun-operator");
  const { args = [], volumeMounts = [] } = spec.containers[0] ?? {};
  const volumes = spec["volumes"] as readonly { readonly name: string; readonly secret?: Json }[];
  const secrets = volumes.flatMap(({ name, secret }) =>
    secret === undefined ? [] : [[secret["secretName"], volumeMounts.find((each) => each.name === name)?.mountPath]],
  );
  return { target: parseOperatorFlags(args.slice(args.indexOf("src/main/operator.ts") + 1)).otlp, secrets };
}

(remedy === undefined ? describe : describe.skip)("monitoring.otlp", () => {
  test("exports nothing with the values of an earlier release", () => {
    expect(renderOperator(null)).toEqual({ target: undefined, secrets: [] });
  });

  test("mounts its Secrets at the paths in the flags", () => {
    const [headersPath, ca] = ["/etc/twinrun/otlp-headers", "/etc/twinrun/otlp-ca"];
    expect(renderOperator({ endpoint: "https://collector:4318", headersSecret: "key", caSecret: "trust" })).toEqual({
      target: { url: "https://collector:4318/", headersPath, caPath: `${ca}/ca.crt` },
      secrets: [
        ["key", headersPath],
        ["trust", ca],
      ],
    });
  });

  test("refuses Secrets without a receiver", () => {
    const { stderr } = templateChart({ monitoring: { otlp: { headersSecret: "key" } } });
    expect(stderr).toContain("monitoring.otlp.endpoint");
  });
});
