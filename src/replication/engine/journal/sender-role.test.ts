import { expect, test } from "@jest/globals";
import * as fc from "fast-check";
import { initialSenderRole, type SenderRole, type SenderRoleEvent, stepSenderRole } from "./sender-role.ts";

type Sides = { readonly primary: SenderRole; readonly standby: SenderRole };
type Step = "primaryStores" | "standbyStores" | "toStandby" | "toPrimary" | "loseMessages" | "timeout";

/** Both sides of a session, and the messages between them, which may be lost or late. */
class Session {
  sides: Sides = { primary: initialSenderRole("primary"), standby: initialSenderRole("standby") };
  readonly #messages = { toPrimary: 0, toStandby: 0 };

  take(step: Step): void {
    switch (step) {
      case "primaryStores":
      case "standbyStores":
        return this.#store(step === "primaryStores" ? "primary" : "standby");
      case "toStandby":
      case "toPrimary":
        return this.#deliver(step);
      case "loseMessages":
        this.#messages.toPrimary = 0;
        this.#messages.toStandby = 0;
        return;
      case "timeout":
        return this.#follow("primary", { tag: "timedOut" });
    }
  }

  #store(side: keyof Sides): void {
    if (this.sides[side].tag === "sending") {
      this.#messages[side === "primary" ? "toStandby" : "toPrimary"] += 1;
      this.#follow(side, { tag: "stored", isAnnounced: true });
    }
  }

  #deliver(direction: "toStandby" | "toPrimary"): void {
    if (this.#messages[direction] > 0) {
      this.#messages[direction] -= 1;
      this.#follow(direction === "toStandby" ? "standby" : "primary", { tag: "peerPointApplied" });
      this.#messages.toPrimary += direction === "toStandby" ? 1 : 0; // Its acceptance of the sender role.
    }
  }

  #follow(side: keyof Sides, event: SenderRoleEvent): void {
    this.sides = { ...this.sides, [side]: stepSenderRole(this.sides[side], event) };
  }
}

const steps: readonly Step[] = ["primaryStores", "standbyStores", "toStandby", "toPrimary", "loseMessages", "timeout"];

test("[sender-election] in every order of points, messages and losses there is a sender, and eventually only the standby", async () => {
  await fc.assert(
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
  const alone = stepSenderRole(initialSenderRole("primary"), { tag: "stored", isAnnounced: false });
  expect(alone.tag).toBe("sending");
  const offered = stepSenderRole(alone, { tag: "stored", isAnnounced: true });
  const unanswered = stepSenderRole(offered, { tag: "timedOut" });
  expect([offered.tag, unanswered.tag]).toEqual(["offering", "sending"]);
  expect(stepSenderRole(unanswered, { tag: "stored", isAnnounced: true }).tag).toBe("sending");
  expect(stepSenderRole(unanswered, { tag: "peerPointApplied" }).tag).toBe("idle");
});
