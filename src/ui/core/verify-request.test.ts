import { describe, expect, test } from "@jest/globals";
import { type Names, textWith } from "../../../test/fixtures/messages.ts";
import { buildVmView, buildCondition } from "../../../test/fixtures/ui/vm-views.ts";
import { VERIFY_ANNOTATION } from "../../api/requests.ts";
import type { VerificationStatus } from "../../api/verification.ts";
import { decideVerification, findVerifyBlocker } from "./verify-request.ts";

const request = "2026-01-31T08:30:00.000Z";
const last = {
  at: request,
  epoch: 812,
  comparedBytes: 4.5 * 2 ** 30,
  differingBytes: 0,
  leftBytes: 0,
  unknownBytes: 0,
  asked: request,
};
const earlier = { ...last, asked: "before" };

describe("verification result", () => {
  test.each<{
    when: string;
    verification?: VerificationStatus;
    primary?: string;
    by?: string;
    tag: string;
    message: Names;
  }>([
    { when: "nobody has heard of it", tag: "waiting", message: [] },
    { when: "only an earlier one is there", verification: { last: earlier }, tag: "waiting", message: /waiting/ },
    {
      when: "it is under way",
      verification: { percent: 43.7, last: earlier },
      tag: "waiting",
      message: /^43% compared/,
    },
    {
      when: "both sides are equal",
      verification: { last },
      tag: "done",
      message: /^equal: 4.5 GiB .* checkpoint 812$/,
    },
    {
      when: "something differed",
      verification: { last: { ...last, differingBytes: 8192 } },
      tag: "done",
      message: ["DIFFERED", "8 KiB", "4.5 GiB", "kubectl twinrun faults web"],
    },
    {
      when: "something differs still",
      verification: { last: { ...last, differingBytes: 8192, leftBytes: 4096 } },
      tag: "done",
      message: "4 KiB",
    },
    {
      when: "it is refused",
      verification: { last: earlier, refusal: { at: request, asked: request, message: "upgrade node-b first" } },
      tag: "refused",
      message: /upgrade node-b first/,
    },
    { when: "the guest has changed sides", primary: "node-b", tag: "refused", message: "node-b" },
    { when: "somebody else has asked since", by: "later", tag: "refused", message: [] },
  ])("$when: $tag", ({ verification, primary = "node-a", by = request, tag, message }) => {
    const vm = buildVmView({
      annotations: { [VERIFY_ANNOTATION]: by },
      status: { verification, primary: { node: primary, vmi: { namespace: "shop", name: "web" } } },
    });
    const step = decideVerification(vm, { requestId: request, node: "node-a" });
    expect(step).toEqual({ tag, message: textWith(message) });
  });

  test("a deleted ProtectedVM has no result", () => {
    expect(decideVerification(undefined, { requestId: request, node: "node-a" }).tag).toBe("refused");
  });
});

test("a guest without a standby in sync is refused at once, with the reason", () => {
  expect(findVerifyBlocker(buildVmView())).toBeUndefined();
  const conditions = [
    buildCondition("Ready", "False", "Unprotected", "the guest runs on node-a alone: node-b is away"),
    buildCondition("InSync", "False", "Unprotected", "no standby"),
  ];
  expect(findVerifyBlocker(buildVmView({ conditions }))).toEqual(textWith("node-b is away"));
});
