/**
 * Early snapshot (cut), taken before the previous point has reached the vault. The guests of a group are cut at one
 * instant, however long their transfers take.
 */
import { type CutWish, type SourcePiece } from "../../replication/core/journal/source-port.ts";
import { type SourceLink } from "./source-link.ts";

type CutUnderWay = { readonly wish: CutWish; readonly piece: Promise<SourcePiece> };

export class CutAhead {
  readonly #source: Pick<SourceLink, "cut">;
  #next: CutUnderWay | undefined;
  /** Whether a cut request to the engine is pending. */
  #isAsked = false;
  /** Returns the request for an immediate cut, or undefined while no cut can become a point. */
  planWish: () => CutWish | undefined = () => undefined;

  constructor(source: Pick<SourceLink, "cut">) {
    this.#source = source;
  }

  /** Whether the next cut is made already, or will be at any moment. */
  get isCut(): boolean {
    return this.#next !== undefined;
  }

  /** Cuts this guest ahead of time, because another guest of its group is being cut. */
  cut(): void {
    const wish = this.#next === undefined && !this.#isAsked ? this.planWish() : undefined;
    if (wish !== undefined) {
      this.#next = this.#ask(wish);
    }
  }

  #ask(wish: CutWish): CutUnderWay {
    const piece = this.#source.cut(wish);
    const noteAnswer = (): void => {
      this.#isAsked = false;
    };
    this.#isAsked = true;
    piece.then(noteAnswer, noteAnswer);
    return { wish, piece };
  }

  /** The cut that was made ahead, or else one that is made now. */
  take(wish: CutWish): CutUnderWay {
    const next = this.#next ?? this.#ask(wish);
    this.#next = undefined;
    return next;
  }
}
