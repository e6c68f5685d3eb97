import { expect, test } from "@jest/globals";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { aVmi } from "../../../test/fixtures/cluster/hooked-vmi.ts";
import { parseVmi } from "./hooked-vmi.ts";

test("guest, shape and node are read", () => {
  expect(parseVmi(aVmi())).toEqual({ guest: "web", node: "node-a", startedAs: "primary" });
  expect(parseVmi(aVmi({ startedAs: "standby" })).startedAs).toBe("standby");
});

test("a finished migration is accepted", () => {
  expect(parseVmi(aVmi({ migrationState: { targetNode: "node-b", failed: true } })).guest).toBe("web");
});

test.each([
  ["no JSON", "{", "VmiMalformed", "JSON"],
  ["no object", "null", "AnnotationInvalid", []],
  ["no guest", aVmi({ guest: undefined }), "AnnotationInvalid", "twinrun.dev/guest"],
  ["a guest that is a path", aVmi({ guest: "../web" }), "AnnotationInvalid", '"../web"'],
  ["no shape", aVmi({ startedAs: undefined }), "AnnotationInvalid", ["twinrun.dev/started-as", "primary", "standby"]],
  [
    "a VMI that KubeVirt may resume",
    aVmi({ startStrategy: undefined }),
    "NotStartedPaused",
    "spec.startStrategy: Paused",
  ],
  ["a machine that is none", aVmi({ runningMachine: "{}" }), "AnnotationInvalid", "twinrun.dev/running-machine: "],
  ["no node", aVmi({ node: undefined }), "NodeUnknown", "status.nodeName"],
  ["a live migration", aVmi({ migrationState: { targetNode: "node-b" } }), "Migrating", []],
])("%s is refused", (_, json, code, message) => {
  expect(() => parseVmi(json)).toThrow(
    expect.objectContaining({ detail: expect.objectContaining({ code }) as object }),
  );
  expect(() => parseVmi(json)).toThrow(failureWith(code, message));
});
