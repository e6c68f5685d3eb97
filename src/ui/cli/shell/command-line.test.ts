import { describe, expect, test } from "@jest/globals";
import { failureWith } from "../../../../test/fixtures/messages.ts";
import { parseCommandLine } from "./command-line.ts";
import { parseDraft } from "../commands/protection-draft.ts";
import { CliFailure } from "../../../lib/cli-failure.ts";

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
    { line: "screen web --proxy-only", command: "vnc", names: ["web"] },
    { line: "support-bundle", command: "support-bundle" },
    { line: "logs --tail 5", command: "support-bundle" },
    { line: "logs --help", command: "help", names: ["support-bundle"] },
    { line: "version --client", command: "version" },
    { line: "status web -o=json -n=shop", command: "status", names: ["web"] },
  ])("$line", ({ line, command, names = [] }) => {
    expect(parse(line)).toMatchObject({ command, names });
  });

  test("its values are typed", () => {
    const { texts, numbers, switches, negated } = parse("logs -n shop --since 2h --tail 50 -A");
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
    { line: "statsu", says: ["statsu", "status"] },
    { line: "frobnicate", says: "status, describe, protect" },
    { line: "status --wacth", says: ["--wacth", "--watch"] },
    { line: "status --yes", says: ["status", "--yes", "unprotect, failover"] },
    { line: "describe", says: ["NAME", "kubectl twinrun describe web -n shop"] },
    { line: "describe a b", says: "NAME" },
    { line: "version a", says: [] },
    { line: "status -o html", says: "--output of status must be table or wide or json or yaml or name, not html" },
    { line: "switchover web --timeout soon", says: ["--timeout", "500ms", "30s", "5m", "soon"] },
    { line: "logs --tail all", says: ["--tail", "all"] },
    { line: "status --namespace=", says: "--namespace" },
    { line: "status -n", says: "argument missing" },
  ])("$line", ({ line, says: message }) => {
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

  test.each([
    {
      line: "protect web --nodes node-a",
      says: ["UsageWrong", "--nodes", "--nodes node-a,node-b", '"node-a"'],
    },
    { line: "protect web --nodes a,a", says: ["UsageWrong", "--nodes"] },
    { line: "protect web --nodes a,b --selector x=y", says: ["UsageWrong", "--nodes", "--selector"] },
    { line: "protect web --selector rack", says: ["UsageWrong", "--selector", "KEY=VALUE", '"rack"'] },
    {
      line: "protect web --nodes a,b --detection-timeout 1ms",
      says: ["InputInvalid", "spec.failover.detectionTimeoutMs", "50"],
    },
    {
      line: "protect web --nodes a,b --mode ha",
      says: ["InputInvalid", "spec.mode", "FaultTolerant", "HighAvailability"],
    },
    { line: "protect Web --nodes a,b", says: ["InputInvalid", "metadata.name"] },
  ])("$line", ({ line, says: message }) => {
    expect(() => draft(line)).toThrow(failureWith(message));
  });
});
