import { describe, expect, test } from "@jest/globals";
import { type Names, textWith } from "../../../../test/fixtures/messages.ts";
import { type BootSigns, judgeBoot, readConsole, type StartProofWish } from "./boot-verdict.ts";

const calm: BootSigns = {
  console: "[    0.000000] Linux version 6.1\n",
  hasAgentAnswered: false,
  portAnswer: "none",
  hasPanicked: false,
  resetsCount: 0,
};

type Case = {
  readonly when: string;
  readonly signs: Partial<BootSigns>;
  readonly proof?: StartProofWish;
  readonly says: Names | undefined;
};

describe("boot evaluation", () => {
  test.each<Case>([
    { when: "it boots", signs: {}, says: undefined },
    { when: "its agent responds", signs: { hasAgentAnswered: true }, says: "Passed" },
    { when: "it shows a login prompt", signs: { console: "Debian 12\n\nweb login: " }, says: "Passed" },
    { when: "somebody logged in once", signs: { console: "Last login: Tue\nstarting" }, says: undefined },
    { when: "its port responds", signs: { portAnswer: "open" }, proof: { port: 80 }, says: ["Passed", "80"] },
    {
      when: "only one of two criteria is met",
      signs: { portAnswer: "open", hasAgentAnswered: true },
      proof: { port: 80, text: "ready" },
      says: undefined,
    },
    { when: "it panics", signs: { hasPanicked: true }, says: "Failed" },
    { when: "there is no system", signs: { console: "No bootable device." }, says: "Failed" },
    { when: "it keeps rebooting", signs: { resetsCount: 5 }, says: "Failed" },
    {
      when: "nothing is observed",
      signs: { overAfterSeconds: 300 },
      says: ["Unknown", "300 s"],
    },
    {
      when: "its port stays closed",
      signs: { overAfterSeconds: 300, portAnswer: "refused", hasAgentAnswered: true },
      proof: { port: 80 },
      says: ["Failed", "300 s", "80"],
    },
    {
      when: "it announces no address",
      signs: { overAfterSeconds: 300, portAnswer: "nowhere" },
      proof: { port: 80 },
      says: ["Unknown", "300 s", "IPv4"],
    },
  ])("$when", ({ signs, proof, says }) => {
    const verdict = judgeBoot({ ...calm, ...signs }, proof);
    expect(verdict === undefined ? undefined : `${verdict.result}: ${verdict.message}`).toEqual(
      says === undefined ? undefined : textWith(says),
    );
  });
});

test("the console is read as a terminal shows it", () => {
  const log = "\u001b[2J\u001b[1;1H10 %\r20 %\rdone\r\n\u001b[0;32mweb\u001b[0m login: \u0007";
  expect(readConsole(log)).toBe("done\nweb login: ");
});
