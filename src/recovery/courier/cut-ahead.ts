/**
 * The next cut, which may be made before the last point is at the vault: guests of a group are cut at one instant, however long each
 * of their points is on its way.
 */
import { type CutWish, type SourcePiece } from "../../replication/core/journal/source-port.ts";
import { type SourceLink } from "./source-link.ts";

type CutUnderWay = { readonly wish: CutWish; readonly piece: Promise<SourcePiece> };

export class CutAhead {
  readonly #source: Pick<SourceLink, "cut">;
  #next: CutUnderWay | undefined;
  /** The engine has been asked for a cut, and has not answered yet. */
  #isAsked = false;
  /** Returns the wish for a cut that is made now, or undefined while no cut can become a point. */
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
