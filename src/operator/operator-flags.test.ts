import { describe, expect, test } from "@jest/globals";
import { failureWith } from "../../test/fixtures/messages.ts";
import { FlagFailure } from "../lib/flag-failure.ts";
import { parseOperatorFlags } from "./operator-flags.ts";

const baseline = ["--namespace=twinrun", "--identity=operator-0", "--hook-image=twinrun:1"];

describe("the operator's flags", () => {
  test("omitted flags have defaults", () => {
    expect(parseOperatorFlags(baseline)).toEqual({
      settings: {
        namespace: "twinrun",
        hookImage: "twinrun:1",
        hookMode: "Sidecar",
        cdImage: "twinrun:1",
        maxReplicasPerNode: 100,
        ports: { low: 7_100, high: 8_099 },
        renewsLaunchers: true,
        hardwarePolicy: "Report",
      },
      caSource: "operator",
      quorumService: undefined,
      quorum: [],
      watchdogs: [],
      identity: "operator-0",
      kubeconfig: undefined,
      health: undefined,
      metrics: undefined,
      tls: undefined,
      logLevel: "info",
    });
  });

  test("addresses, ports and certificates", () => {
    const flags = [
      ...baseline,
      "--health=[::1]:81",
      "--metrics=0.0.0.0:9443",
      "--cert=c",
      "--key=k",
      "--ca=a",
      "--ports=1-2",
      "--quorum-service=twinrun-quorum",
      "--quorum=10.0.0.9:7000",
    ];
    expect(parseOperatorFlags(flags)).toMatchObject({
      health: { host: "::1", port: 81 },
      metrics: { host: "0.0.0.0", port: 9_443 },
      tls: { certPath: "c", keyPath: "k", caPath: "a" },
      settings: { ports: { low: 1, high: 2 } },
      quorumService: "twinrun-quorum",
      quorum: [{ host: "10.0.0.9", port: 7_000 }],
    });
  });

  test.each([
    { args: ["--identity=a", "--hook-image=i"], message: "--namespace" },
    { args: [...baseline, "--max-replicas-per-node=many"], message: "--max-replicas-per-node" },
    { args: [...baseline, "--hook-mode=Webhook"], message: "Sidecar, NetworkBinding" },
    { args: [...baseline, "--ports=9-1"], message: "LOW-HIGH" },
    { args: [...baseline, "--metrics=9443"], message: "HOST:PORT" },
    { args: [...baseline, "--quorum=q"], message: "HOST:PORT" },
    { args: [...baseline, "--cert=c"], message: "--key" },
    { args: [...baseline, "--what"], message: "--what" },
  ])("$args is refused", ({ args, message }) => {
    expect(() => parseOperatorFlags(args)).toThrow(FlagFailure);
    expect(() => parseOperatorFlags(args)).toThrow(failureWith("BadFlag", message));
  });
});
