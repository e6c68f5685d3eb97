import { describe, expect, test } from "@jest/globals";
import { redactObject, redactText, REDACTED } from "./redaction.ts";

describe("secrets are redacted from objects", () => {
  test.each([
    {
      when: "a Secret",
      object: { kind: "Secret", data: { a: "czNjcjN0" } },
      left: { kind: "Secret", redacted: REDACTED },
    },
    {
      when: "cloud-init",
      object: {
        volumes: [{ name: "init", cloudInitNoCloud: { userData: "password: s3cr3t", secretRef: { name: "a" } } }],
      },
      left: { volumes: [{ name: "init", cloudInitNoCloud: { userData: REDACTED, secretRef: { name: "a" } } }] },
    },
    {
      when: "the environment of a container; where a value comes from is no secret",
      object: {
        env: [
          { name: "URL", value: "s3cr3t" },
          { name: "B", valueFrom: { secretKeyRef: { name: "a", key: "b" } } },
        ],
      },
      left: {
        env: [
          { name: "URL", value: REDACTED },
          { name: "B", valueFrom: { secretKeyRef: { name: "a", key: "b" } } },
        ],
      },
    },
    {
      when: "copies of the object in annotations",
      object: { metadata: { annotations: { "kubectl.kubernetes.io/last-applied-configuration": "s3cr3t", a: "b" } } },
      left: { metadata: { annotations: { "kubectl.kubernetes.io/last-applied-configuration": REDACTED, a: "b" } } },
    },
    {
      when: "annotations that are called so",
      object: { metadata: { annotations: { "example.com/api-token": "s3cr3t" }, managedFields: [{ manager: "a" }] } },
      left: { metadata: { annotations: { "example.com/api-token": REDACTED } } },
    },
    {
      when: "a volume that only names its secret keeps the name",
      object: { volumes: [{ name: "tls", secret: { secretName: "twinrun-ca" } }] },
      left: { volumes: [{ name: "tls", secret: { secretName: "twinrun-ca" } }] },
    },
    {
      when: "flags of a container",
      object: { args: ["--password=s3cr3t", "--store=etcd:https://user:s3cr3t@etcd:2379", "--log-level=info"] },
      left: { args: [`--password=${REDACTED}`, `--store=etcd:https://user:${REDACTED}@etcd:2379`, "--log-level=info"] },
    },
  ])("$when", ({ object, left }) => {
    expect(redactObject(object)).toEqual(left);
  });
});

describe("secrets are redacted from logs", () => {
  const key = "-----BEGIN RSA PRIVATE KEY-----\nMIIE\nabc\n-----END RSA PRIVATE KEY-----";
  test.each([
    { text: `before\n${key}\nafter`, left: `before\n${REDACTED}\nafter` },
    { text: "cut off -----BEGIN PRIVATE KEY-----\nMIIE", left: `cut off ${REDACTED}` },
    { text: "got eyJhbGciOiJI.eyJzdWIiOiJh.c2lnbmF0dXJl here", left: `got ${REDACTED} here` },
    { text: "Authorization: Bearer abcdefgh12345", left: `Authorization: Bearer ${REDACTED}` },
    { text: "postgres://web:hunter2@db/shop", left: `postgres://web:${REDACTED}@db/shop` },
    { text: '{"password":"hunter2","user":"web"}', left: `{"password":${REDACTED},"user":"web"}` },
    { text: "db_password = hunter2, next", left: `db_password = ${REDACTED}, next` },
    { text: "epoch 41 of guest web-0a1b2c3d is in sync", left: "epoch 41 of guest web-0a1b2c3d is in sync" },
    { text: "-----BEGIN CERTIFICATE-----\nMIIB", left: "-----BEGIN CERTIFICATE-----\nMIIB" },
  ])("$text", ({ text, left }) => {
    expect(redactText(text)).toBe(left);
  });
});

describe("credentials for the download of an image", () => {
  const url = "https://s3.example/i.raw?X-Amz-Credential=MARK&X-Amz-Signature=MARK&sig=MARK";
  const source = { http: { url, extraHeaders: ["Authorization: Token MARK", 'Cookie: a="[1]"; session=MARK'] } };

  test.each([
    ["a DataVolume", { source }],
    ["a copy of it in an annotation", { annotations: { "example.org/copy": JSON.stringify(source) } }],
    [
      "CDI's annotations on a claim",
      {
        annotations: {
          "cdi.kubevirt.io/storage.import.endpoint": url,
          "cdi.kubevirt.io/storage.import.extraHeaders": "X-Key: MARK",
        },
      },
    ],
    ["a probe's headers", { url, httpGet: { httpHeaders: [{ name: "X-Key", value: "MARK" }] } }],
  ])("are removed from %s, and the image can still be identified", (_where, object) => {
    const left = JSON.stringify(redactObject(object));
    expect(left).not.toContain("MARK");
    expect(left).toContain("https://s3.example/i.raw");
  });

  test("are removed from a log line of a Go program, which stays JSON", () => {
    const line = JSON.stringify({ msg: `Get "${url}": EOF` }).replaceAll("&", "\\u0026");
    expect(JSON.parse(redactText(line))).toEqual({ msg: `Get "https://s3.example/i.raw?${REDACTED}": EOF` });
  });
});
