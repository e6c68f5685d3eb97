import { expect, test } from "@jest/globals";
import fc from "fast-check";
import { beginDuty, type Duty, type DutyEvent, followDuty } from "./sender-role.ts";

type Sides = { readonly primary: Duty; readonly standby: Duty };
type Step = "primaryKeeps" | "standbyKeeps" | "toStandby" | "toPrimary" | "loseWords" | "patience";

/** Both sides of a session, and the words between them, which may be lost or late. */
class Session {
  sides: Sides = { primary: beginDuty("primary"), standby: beginDuty("standby") };
  readonly #words = { toPrimary: 0, toStandby: 0 };

  take(step: Step): void {
    switch (step) {
      case "primaryKeeps":
      case "standbyKeeps":
        return this.#keep(step === "primaryKeeps" ? "primary" : "standby");
      case "toStandby":
      case "toPrimary":
        return this.#deliver(step);
      case "loseWords":
        this.#words.toPrimary = 0;
        this.#words.toStandby = 0;
        return;
      case "patience":
        return this.#follow("primary", { tag: "patienceEnded" });
    }
  }

  #keep(side: keyof Sides): void {
    if (this.sides[side].tag === "sends") {
      this.#words[side === "primary" ? "toStandby" : "toPrimary"] += 1;
      this.#follow(side, { tag: "kept", isTold: true });
    }
  }

  #deliver(way: "toStandby" | "toPrimary"): void {
    if (this.#words[way] > 0) {
      this.#words[way] -= 1;
      this.#follow(way === "toStandby" ? "standby" : "primary", { tag: "learnt" });
      this.#words.toPrimary += way === "toStandby" ? 1 : 0; // Its word that it sends from now on.
    }
  }

  #follow(side: keyof Sides, event: DutyEvent): void {
    this.sides = { ...this.sides, [side]: followDuty(this.sides[side], event) };
  }
}

const steps: readonly Step[] = ["primaryKeeps", "standbyKeeps", "toStandby", "toPrimary", "loseWords", "patience"];

test("[sender-election] in every order of points, words and losses somebody sends, and in the end the standby alone", () => {
  fc.assert(
    fc.property(fc.array(fc.constantFrom(...steps), { maxLength: 60 }), (order) => {
      const session = new Session();
      for (const step of order) {
        session.take(step);
        const { primary, standby } = session.sides;
        // An offer ends by itself; only the standby's word lets the primary rest.
        expect(primary.tag === "rests" && standby.tag === "rests").toBe(false);
      }
      (["patience", "primaryKeeps", "toStandby", "standbyKeeps", "toPrimary"] as const).forEach((step) => {
        session.take(step);
      });
      expect([session.sides.primary.tag, session.sides.standby.tag]).toEqual(["rests", "sends"]);
    }),
    { numRuns: 2_000 },
  );
});

test("a primary whose peer does not understand it, or never answers, goes on sending", () => {
  const alone = followDuty(beginDuty("primary"), { tag: "kept", isTold: false });
  expect(alone.tag).toBe("sends");
  const offered = followDuty(alone, { tag: "kept", isTold: true });
  const unanswered = followDuty(offered, { tag: "patienceEnded" });
  expect([offered.tag, unanswered.tag]).toEqual(["offers", "sends"]);
  expect(followDuty(unanswered, { tag: "kept", isTold: true }).tag).toBe("sends");
  expect(followDuty(unanswered, { tag: "learnt" }).tag).toBe("rests");
});
