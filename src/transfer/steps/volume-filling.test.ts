/** An import that finds the DataVolume of an earlier release. CDI copies a DataVolume's annotations to its claim. */
import { expect, test } from "@jest/globals";
import { failureWith } from "../../../test/fixtures/messages.ts";
import type { ObjectRef } from "../../platform/kube/kube-object.ts";
import { parseCommandLine } from "../../ui/cli/command-line.ts";
import { planStandaloneVolume } from "./import-plan.ts";
import type { TransferSession } from "./transfer-session.ts";
import { assertFillable } from "./volume-filling.ts";
import { IMPORT_ANNOTATION } from "../../api/import-annotations.ts";

function check(phase: string, identity: string): Promise<void> {
  const invocation = parseCommandLine(["import", "a.qcow2", "--name", "web"]);
  const volume = planStandaloneVolume(invocation, {
    namespace: "shop",
    disks: [{ virtualBytes: 1, identity: "same" }],
  });
  const cluster = {
    list: async () => ({ items: [] }),
    read: async ({ kind, name }: ObjectRef) => ({
      metadata: { name, annotations: { [IMPORT_ANNOTATION]: identity } },
      status: { phase: kind.kind === "DataVolume" ? phase : "Bound" },
    }),
  };
  return assertFillable({ invocation, cluster, call: {} } as unknown as TransferSession, [volume]);
}

test("it resumes in a finished DataVolume of the same image", async () => {
  await expect(check("Succeeded", "same")).resolves.toBeUndefined();
});

test.each([
  ["ImportScheduled", "same"],
  ["Succeeded", "other"],
])("it refuses one that is %s, of the %s image", async (phase, identity) => {
  await expect(check(phase, identity)).rejects.toThrow(failureWith("Refused", "web", "datavolumes"));
});
