/** Jest environment of `make mutants`. It skips the tests after the first failure, because Stryker cannot use the option bail. */
import PlainGlobals from "./environment.mjs";

let killedMutant;

export default class FirstFailure extends PlainGlobals {
  handleTestEvent(event, state) {
    super.handleTestEvent(event, state);
    const mutant = process.env.__STRYKER_ACTIVE_MUTANT__;
    if (event.name === "test_done" && event.test.errors.length > 0) {
      killedMutant = mutant;
    } else if (event.name === "test_start" && mutant !== undefined && mutant === killedMutant) {
      event.test.mode = "skip";
    }
  }
}
