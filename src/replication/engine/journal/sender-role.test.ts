import { expect, test } from "@jest/globals";
import fc from "fast-check";
import { beginDuty, type Duty, type DutyEvent, followDuty } from "./sender-role.ts";

type Sides = { readonly primary: Duty; readonly standby: Duty };
type Step = "primaryStores" | "standbyStores" | "toStandby" | "toPrimary" | "loseMessages" | "timeout";

/** Both sides of a session, and the messages between them, which may be lost or late. */
class Session {
  sides: Sides = { primary: beginDuty("primary"), standby: beginDuty("standby") };
  readonly #words = { toPrimary: 0, toStandby: 0 };

  take(step: Step): void {
    switch (step) {
      case "primaryStores":
      case "standbyStores":
        return this.#keep(step === "primaryStores" ? "primary" : "standby");
      case "toStandby":
      case "toPrimary":
        return this.#deliver(step);
      case "loseMessages":
        this.#words.toPrimary = 0;
        this.#words.toStandby = 0;
        return;
      case "timeout":
        return this.#follow("primary", { tag: "timedOut" });
    }
  }

  #keep(side: keyof Sides): void {
    if (this.sides[side].tag === "sending") {
      this.#words[side === "primary" ? "toStandby" : "toPrimary"] += 1;
      this.#follow(side, { tag: "stored", isTold: true });
    }
  }

  #deliver(way: "toStandby" | "toPrimary"): void {
    if (this.#words[way] > 0) {
      this.#words[way] -= 1;
      this.#follow(way === "toStandby" ? "standby" : "primary", { tag: "peerPointApplied" });
      this.#words.toPrimary += way === "toStandby" ? 1 : 0; // Its acceptance of the sender role.
    }
  }

  #follow(side: keyof Sides, event: DutyEvent): void {
    this.sides = { ...this.sides, [side]: followDuty(this.sides[side], event) };
  }
}

const steps: readonly Step[] = ["primaryStores", "standbyStores", "toStandby", "toPrimary", "loseMessages", "timeout"];

test("[sender-election] in every order of points, messages and losses there is a sender, and eventually only the standby", () => {
  fc.assert(
    fc.property(fc.array(fc.constantFrom(...steps), { maxLength: 60 }), (order) => {
      const session = new Session();
      for (const step of order) {
        session.take(step);
        const { primary, standby } = session.sides;
        // An offer times out; only the standby's acceptance makes the primary idle.
        expect(primary.tag === "idle" && standby.tag === "idle").toBe(false);
      }
      (["timeout", "primaryStores", "toStandby", "standbyStores", "toPrimary"] as const).forEach((step) => {
        session.take(step);
      });
      expect([session.sides.primary.tag, session.sides.standby.tag]).toEqual(["idle", "sending"]);
    }),
    { numRuns: 2_000 },
  );
});

test("a primary whose peer does not understand it, or never responds, keeps sending", () => {
  const alone = followDuty(beginDuty("primary"), { tag: "stored", isTold: false });
  expect(alone.tag).toBe("sending");
  const offered = followDuty(alone, { tag: "stored", isTold: true });
  const unanswered = followDuty(offered, { tag: "timedOut" });
  expect([offered.tag, unanswered.tag]).toEqual(["offering", "sending"]);
  expect(followDuty(unanswered, { tag: "stored", isTold: true }).tag).toBe("sending");
  expect(followDuty(unanswered, { tag: "peerPointApplied" }).tag).toBe("idle");
});
