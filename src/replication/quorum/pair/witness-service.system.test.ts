import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { WitnessService } from "./witness-service.ts";

let directory: string;
let service: WitnessService;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-witness-"));
  service = new WitnessService(directory, 3);
});

afterEach(() => {
  jest.restoreAllMocks();
  rmSync(directory, { recursive: true });
});

function idOf(tenant: string): string {
  const response = service.respond(tenant, { tag: "health" });
  return response.tag === "health" ? response.store : JSON.stringify(response);
}

function claim(by: string, view: number, { tenant = "plant", leader = "a", witness = idOf(tenant) } = {}): unknown {
  const response = service.respond(tenant, { tag: "claim", witness, leader, view, by });
  return response.tag === "claimed" ? response.isGranted : response;
}

test("the first claim wins a view, also after a restart", () => {
  expect([claim("b", 4), claim("a", 4), claim("b", 4)]).toEqual([true, false, true]);
  const witness = idOf("plant");
  service = new WitnessService(directory);
  expect([claim("a", 4, { witness }), claim("b", 4, { witness })]).toEqual([false, true]);
});

test("the file does not grow with the views, and an earlier view is never granted again", () => {
  for (let view = 10; view < 40; view += 1) {
    expect(claim("b", view, { leader: view % 2 === 0 ? "a" : "b" })).toBe(true);
  }
  expect(readFileSync(join(directory, "plant.claims"), "utf8").match(/"view"/g)).toHaveLength(2);
  expect([claim("a", 20), claim("b", 20)]).toEqual([false, false]);
});

test("a tenant can neither take nor fill what belongs to another", () => {
  expect(claim("x", 4, { tenant: "shop", witness: idOf("plant") })).toBe(false);
  ["a", "c", "d"].forEach((leader) => expect(claim("x", 4, { tenant: "shop", leader })).toBe(true));
  expect(idOf("shop")).toContain("shop has reached the limit of 3 entries");
  expect(claim("b", 4)).toBe(true);
  expect(service.respond("shop", { tag: "read", guest: "a.4" })).toMatchObject({ code: "BadRequest" });
});

test("a tenant that claims too often has to wait, and others do not", () => {
  jest.spyOn(performance, "now").mockReturnValue(0);
  const responses = Array.from({ length: 128 }, (_, view) => claim("b", view));
  expect(responses.at(-1)).toMatchObject({ why: expect.stringContaining("claims views too often") });
  expect(claim("b", 1, { tenant: "shop" })).toBe(true);
});

test("a damaged file grants nothing, and its successor no view of before", () => {
  const [witness, path] = [idOf("plant"), join(directory, "plant.claims")];
  claim("b", 4);
  writeFileSync(path, readFileSync(path, "utf8").replace('"by":"b"', '"by":"a"'));
  service = new WitnessService(directory);
  expect(claim("a", 4, { witness })).toMatchObject({ why: expect.stringContaining("plant.claims is damaged") });
  rmSync(path);
  expect([claim("a", 4, { witness }), claim("a", 5)]).toEqual([false, true]);
});

test("a disk that cannot be written fails the health check and the claim", () => {
  const witness = idOf("plant");
  ["disk-test", "plant.claims.new"].forEach((name) => {
    rmSync(join(directory, name), { force: true });
    mkdirSync(join(directory, name));
  });
  service = new WitnessService(directory);
  expect(idOf("plant")).toContain("the witness cannot store claims");
  expect(claim("b", 4, { witness })).toMatchObject({ code: "StoreUnavailable" });
});
