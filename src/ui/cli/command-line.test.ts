import { describe, expect, test } from "@jest/globals";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { parseCommandLine } from "./command-line.ts";
import { parseDraft } from "./commands/protect.ts";
import { CliFailure } from "../../lib/cli-failure.ts";

const parse = (line: string) => parseCommandLine(line === "" ? [] : line.split(" "));

describe("a valid command line", () => {
  test.each([
    { line: "", command: "help" },
    { line: "--help", command: "help" },
    { line: "status", command: "status" },
    { line: "-n shop status web", command: "status", names: ["web"] },
    { line: "status web db -o wide -w", command: "status", names: ["web", "db"] },
    { line: "switchover web --to=node-b --no-wait", command: "switchover", names: ["web"] },
    { line: "doctor -h", command: "help", names: ["doctor"] },
    { line: "help doctor", command: "help", names: ["doctor"] },
    { line: "vnc web", command: "vnc", names: ["web"] },
    { line: "vnc web --proxy-only", command: "vnc", names: ["web"] },
    { line: "support-bundle", command: "support-bundle" },
    { line: "support-bundle --tail 5", command: "support-bundle" },
    { line: "support-bundle --help", command: "help", names: ["support-bundle"] },
    { line: "version --client", command: "version" },
    { line: "status web -o=json -n=shop", command: "status", names: ["web"] },
  ])("$line", ({ line, command, names = [] }) => {
    expect(parse(line)).toMatchObject({ command, names });
  });

  test("its values are typed", () => {
    const { texts, numbers, switches, negated } = parse("support-bundle -n shop --since 2h --tail 50 -A");
    expect(texts.get("namespace")).toBe("shop");
    expect(Object.fromEntries(numbers)).toEqual({ since: 7_200_000, tail: 50 });
    expect([...switches]).toEqual(["all-namespaces"]);
    expect([...negated]).toEqual([]);
    expect([...parse("failover web --no-wait").negated]).toEqual(["wait"]);
    expect([...parse("status --no-headers").switches]).toEqual(["no-headers"]);
  });
});

describe("an invalid command line gets an error that names the argument and the fix", () => {
  test.each([
    { line: "statsu", message: ["statsu", "status"] },
    { line: "frobnicate", message: "status, describe, protect" },
    { line: "status --wacth", message: ["--wacth", "--watch"] },
    { line: "status --yes", message: ["status", "--yes", "unprotect", "failover"] },
    { line: "describe", message: ["NAME", "kubectl twinrun describe web -n shop"] },
    { line: "describe a b", message: "NAME" },
    { line: "version a", message: [] },
    { line: "status -o html", message: "--output of status must be table or wide or json or yaml or name, not html" },
    { line: "switchover web --timeout soon", message: ["--timeout", "500ms", "30s", "5m", "soon"] },
    { line: "support-bundle --tail all", message: ["--tail", "all"] },
    { line: "status --namespace=", message: "--namespace" },
    { line: "status -n", message: "argument missing" },
  ])("$line", ({ line, message }) => {
    expect(() => parse(line)).toThrow(CliFailure);
    expect(() => parse(line)).toThrow(failureWith("UsageWrong", message));
  });
});

describe("the ProtectedVM of a command line", () => {
  const draft = (line: string) => parseDraft(parse(line), "shop");

  test("has only the given settings", () => {
    expect(draft("protect web --nodes node-a,node-b --detection-timeout 1s --allow-restart").object).toEqual({
      apiVersion: "twinrun.dev/v1alpha1",
      kind: "ProtectedVM",
      metadata: { name: "web", namespace: "shop", annotations: { "twinrun.dev/allow-restart": "true" } },
      spec: {
        mode: "FaultTolerant",
        virtualMachineRef: { name: "web" },
        placement: { nodes: ["node-a", "node-b"] },
        failover: { detectionTimeoutMs: 1_000 },
      },
    });
    expect(draft("protect web --selector rack=1,disk=ssd --name safe --mode HighAvailability").object).toMatchObject({
      metadata: { name: "safe" },
      spec: { mode: "HighAvailability", placement: { nodeSelector: { rack: "1", disk: "ssd" } } },
    });
  });

  test("has a preferred node, which must be one of its nodes", () => {
    expect(draft("protect web --selector rack=1 --preferred-node node-b").object.spec["placement"]).toEqual({
      nodeSelector: { rack: "1" },
      preferredNode: "node-b",
    });
    expect(() => draft("protect web --nodes node-a,node-b --preferred-node node-c")).toThrow(
      failureWith("InputInvalid", "spec.placement.preferredNode", "placement.nodes"),
    );
  });

  test.each([
    {
      line: "protect web --nodes node-a",
      message: ["UsageWrong", "--nodes", "--nodes node-a,node-b", '"node-a"'],
    },
    { line: "protect web --nodes a,a", message: ["UsageWrong", "--nodes"] },
    { line: "protect web --nodes a,b --selector x=y", message: ["UsageWrong", "--nodes", "--selector"] },
    { line: "protect web --selector rack", message: ["UsageWrong", "--selector", "KEY=VALUE", '"rack"'] },
    {
      line: "protect web --nodes a,b --detection-timeout 1ms",
      message: ["InputInvalid", "spec.failover.detectionTimeoutMs", "50"],
    },
    {
      line: "protect web --nodes a,b --mode ha",
      message: ["InputInvalid", "spec.mode", "FaultTolerant", "HighAvailability"],
    },
    { line: "protect Web --nodes a,b", message: ["InputInvalid", "metadata.name"] },
  ])("$line", ({ line, message }) => {
    expect(() => draft(line)).toThrow(failureWith(message));
  });
});
