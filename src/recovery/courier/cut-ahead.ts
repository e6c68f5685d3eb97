/**
 * Early snapshot (cut), taken before the previous point has reached the vault. The guests of a group are cut at one
 * instant, however long their transfers take.
 */
import type { CutRequest, SourceSegment } from "../../replication/core/journal/source-port.ts";
import type { SourceLink } from "./source-link.ts";

type PendingCut = { readonly request: CutRequest; readonly segment: Promise<SourceSegment> };

export class CutAhead {
  readonly #source: Pick<SourceLink, "cut">;
  #next: PendingCut | undefined;
  /** Whether a cut request to the engine is pending. */
  #isRequested = false;
  /** Returns the request for an immediate cut, or undefined while no cut can become a point. */
  planRequest: () => CutRequest | undefined = () => undefined;

  constructor(source: Pick<SourceLink, "cut">) {
    this.#source = source;
  }

  /** Whether the next cut is made already, or will be at any moment. */
  get isCut(): boolean {
    return this.#next !== undefined;
  }

  /** Cuts this guest ahead of time, because another guest of its group is being cut. */
  cut(): void {
    const request = this.#next === undefined && !this.#isRequested ? this.planRequest() : undefined;
    if (request !== undefined) {
      this.#next = this.#request(request);
    }
  }

  #request(request: CutRequest): PendingCut {
    const segment = this.#source.cut(request);
    const onResponse = (): void => {
      this.#isRequested = false;
    };
    this.#isRequested = true;
    segment.then(onResponse, onResponse);
    return { request, segment };
  }

  /** The cut that was made ahead, or else one that is made now. */
  take(request: CutRequest): PendingCut {
    const next = this.#next ?? this.#request(request);
    this.#next = undefined;
    return next;
  }
}
