/** The server's messages are checked against a real one in test/kubernetes/earlier-definitions.test.ts. */
import { expect, test } from "@jest/globals";
import { silentLog } from "../telemetry/log.ts";
import { parseRefusal } from "./kube-failure.ts";
import { CrdCompatibility } from "./crd-compatibility.ts";

const head = { apiVersion: "twinrun.dev/v1alpha1", kind: "GuestPair", metadata: { name: "web" } };
const intent = { ...head, status: { sides: [{ node: "a.example", protocol: 1 }] } };

const refuse = (status: number, body: object): Error =>
  parseRefusal({ request: "PATCH", status, body: JSON.stringify(body) });
const undeclared = (path: string): Error =>
  refuse(500, { message: `failed to create typed patch object (a/web): ${path}: field not declared in schema` });

test("what the server refused is left out for a minute, and then tried again", async () => {
  let [nowMs, isDeclared] = [0, false];
  const compatibility = new CrdCompatibility(silentLog, () => nowMs);
  const sent: boolean[] = [];
  const send = async (object: object): Promise<object> => {
    const hasField = JSON.stringify(object).includes("protocol");
    sent.push(hasField);
    if (hasField && !isDeclared) {
      throw undeclared('.status.sides[node="a.example"].protocol');
    }
    return object;
  };
  expect(await compatibility.apply(intent, send)).toEqual({ ...head, status: { sides: [{ node: "a.example" }] } });
  nowMs = 59_000;
  await compatibility.apply(intent, send);
  expect(sent).toEqual([true, false, false]);
  [nowMs, isDeclared] = [60_000, true];
  expect(await compatibility.apply(intent, send)).toEqual(intent);
});

test.each([
  { when: "a field that was not sent", error: undeclared(".spec.other") },
  { when: "no answer", error: new Error("no route to host") },
  {
    when: "a value that cannot be left out",
    error: refuse(422, {
      details: { causes: [{ field: "status.sides[0].node", message: 'Invalid value: "a.example"' }] },
    }),
  },
])("other failures are thrown at once: $when", async ({ error }) => {
  let sentCount = 0;
  const send = (): Promise<never> => {
    sentCount += 1;
    return Promise.reject(error);
  };
  await expect(new CrdCompatibility(silentLog).apply(intent, send)).rejects.toBe(error);
  expect(sentCount).toBe(1);
});
