/**
 * XML parser that records source offsets, and an editor that changes the text in place.
 *
 * The available libraries serialize a document from their tree, which may change the quotes, escapes and order of
 * unknown elements. libvirt and KubeVirt add such elements with every version. This editor preserves unedited text byte
 * for byte.
 *
 * Supports XML 1.0 without a document type (libvirt and OVF use none, and entities are an attack vector): elements,
 * attributes, text, CDATA, comments, processing instructions, the five named and all numeric references. Malformed
 * input is rejected with its line and column.
 */
import { Failure } from "./failure.ts";

export type XmlAttribute = {
  readonly name: string;
  readonly value: string;
  readonly start: number;
  readonly end: number;
};

export type XmlElement = {
  readonly name: string;
  readonly attributes: readonly XmlAttribute[];
  readonly children: readonly XmlElement[];
  /** Offset of the `<` of the start tag. */
  readonly start: number;
  /** Offset after the `>` of the start tag. */
  readonly openEnd: number;
  /** Offset of the `<` of the end tag; where there is none (`<a/>`) the same as `end`. */
  readonly closeStart: number;
  readonly end: number;
};

export class XmlFailure extends Failure<{ readonly code: "XmlMalformed"; readonly offset: number }> {
  static at(text: string, offset: number, message: string): XmlFailure {
    const lines = text.slice(0, offset).split("\n");
    const position = `line ${lines.length}, column ${(lines.at(-1)?.length ?? 0) + 1}`;
    return new XmlFailure({ code: "XmlMalformed", offset }, `not well-formed XML at ${position}: ${message}`);
  }
}

type OpenElement = { -readonly [Key in keyof XmlElement]: XmlElement[Key] } & { readonly children: XmlElement[] };

const START_TAG = /<([A-Za-z_:\u0080-\uffff][\w:.\u0080-\uffff-]*)/y;
const ATTRIBUTE = /\s+([A-Za-z_:\u0080-\uffff][\w:.\u0080-\uffff-]*)\s*=\s*("[^"<]*"|'[^'<]*')/y;
const START_TAG_END = /\s*(\/?)>/y;
const END_TAG = /<\/([^\s>]+)\s*>/y;
const TEXT = /[^<]+/y;
/** Comments, CDATA and the like: they begin and end like this, and contain no elements. */
const OPAQUE = [
  ["<!--", "-->"],
  ["<![CDATA[", "]]>"],
  ["<?", "?>"],
] as const;
const ENTITIES: Readonly<Record<string, string>> = { lt: "<", gt: ">", amp: "&", quot: '"', apos: "'" };

/** The root element; throws an {@link XmlFailure}. */
export function parseXml(text: string): XmlElement {
  return new XmlReader(text).read();
}

class XmlReader {
  readonly #text: string;
  readonly #open: OpenElement[] = [];
  #root: OpenElement | undefined;
  #at: number;

  constructor(text: string) {
    this.#text = text;
    this.#at = text.startsWith("\ufeff") ? 1 : 0;
  }

  read(): XmlElement {
    while (this.#at < this.#text.length) {
      if (this.#text[this.#at] !== "<") {
        this.#readText();
      } else if (this.#text.startsWith("</", this.#at)) {
        this.#readEndTag();
      } else if (!this.#skipOpaque()) {
        this.#readStartTag();
      }
    }
    const unclosed = this.#open.at(-1);
    if (unclosed !== undefined) {
      throw XmlFailure.at(this.#text, unclosed.start, `<${unclosed.name}> is never closed`).withSubcode("Unclosed");
    }
    return this.#root ?? this.#fail("NoRoot", "there is no element");
  }

  #readText(): void {
    const content = this.#match(TEXT)?.[0] ?? "";
    if (this.#open.length === 0 && content.trim() !== "") {
      this.#at -= content.trimStart().length;
      this.#fail("TextOutsideRoot", "text outside the root element");
    }
  }

  #skipOpaque(): boolean {
    const kind = OPAQUE.find(([begin]) => this.#text.startsWith(begin, this.#at));
    if (kind === undefined) {
      return false;
    }
    const [begin, end] = kind;
    const endAt = this.#text.indexOf(end, this.#at + begin.length);
    if (endAt < 0) {
      this.#fail("Unterminated", `${begin} without ${end}`);
    }
    this.#at = endAt + end.length;
    return true;
  }

  #readStartTag(): void {
    const start = this.#at;
    if (this.#text.startsWith("<!", start)) {
      this.#fail("Declaration", "a document type or other declaration is not allowed");
    }
    const name = this.#match(START_TAG)?.[1] ?? this.#fail("BadTagStart", "a < that begins no tag; write &lt; in text");
    if (this.#open.length === 0 && this.#root !== undefined) {
      this.#at = start;
      this.#fail("SecondRoot", "a second root element");
    }
    const attributes = this.#readAttributes();
    const tagEnd = this.#match(START_TAG_END) ?? this.#fail("BadTag", `the tag <${name}> is not well-formed here`);
    const at = this.#at;
    const element: OpenElement = { name, attributes, children: [], start, openEnd: at, closeStart: at, end: at };
    this.#open.at(-1)?.children.push(element);
    this.#root ??= element;
    if (tagEnd[1] === "") {
      this.#open.push(element);
    }
  }

  #readAttributes(): readonly XmlAttribute[] {
    const attributes: XmlAttribute[] = [];
    for (let found = this.#match(ATTRIBUTE); found !== undefined; found = this.#match(ATTRIBUTE)) {
      const [fullMatch, name = "", quoted = ""] = found;
      const end = this.#at;
      if (attributes.some((earlier) => earlier.name === name)) {
        this.#fail("DuplicateAttribute", `the attribute ${name} is given twice`);
      }
      const value = this.#decode(quoted.slice(1, -1));
      attributes.push({ name, value, start: end - fullMatch.trimStart().length, end });
    }
    return attributes;
  }

  #readEndTag(): void {
    const closeStart = this.#at;
    const name = this.#match(END_TAG)?.[1] ?? this.#fail("BadEndTag", "an end tag that does not end");
    const element = this.#open.pop();
    if (element?.name !== name) {
      this.#at = closeStart;
      this.#fail("TagMismatch", `</${name}> closes ${element === undefined ? "nothing" : `<${element.name}>`}`);
    }
    element.closeStart = closeStart;
    element.end = this.#at;
  }

  #decode(value: string): string {
    return value.replaceAll(/&([^;]*);?/g, (fullMatch, reference: string) => {
      const decoded = decodeReference(reference);
      return fullMatch.endsWith(";") && decoded !== undefined
        ? decoded
        : this.#fail("BadReference", `${fullMatch} is not a known reference`);
    });
  }

  #match(pattern: RegExp): RegExpExecArray | undefined {
    pattern.lastIndex = this.#at;
    const found = pattern.exec(this.#text) ?? undefined;
    this.#at += found?.[0].length ?? 0;
    return found;
  }

  #fail(subcode: string, message: string): never {
    throw XmlFailure.at(this.#text, this.#at, message).withSubcode(subcode);
  }
}

/** Decodes the text between `&` and `;`. */
function decodeReference(reference: string): string | undefined {
  const [, digits, hexDigits] = /^#(?:([0-9]{1,7})|x([0-9a-fA-F]{1,6}))$/.exec(reference) ?? [];
  const code = digits === undefined ? Number.parseInt(hexDigits ?? "", 16) : Number(digits);
  return code <= 0x10_ff_ff ? String.fromCodePoint(code) : ENTITIES[reference];
}

/** The decoded text of an element of `text` that has no children; a reference that is not known stays as it is. */
export function readXmlText(text: string, { openEnd, closeStart, children }: XmlElement): string | undefined {
  if (children.length > 0) {
    return undefined;
  }
  const opaque = /<!--[^]*?-->|<[?][^]*?[?]>|<!\[CDATA\[([^]*?)\]\]>|&([^;<&]*);/g;
  return text
    .slice(openEnd, closeStart)
    .replaceAll(opaque, (fullMatch, data: string | undefined, reference: string | undefined) =>
      reference === undefined ? (data ?? "") : (decodeReference(reference) ?? fullMatch),
    );
}

/** The decoded value of an attribute. */
export function readAttribute(element: XmlElement | undefined, name: string): string | undefined {
  return element?.attributes.find((attribute) => attribute.name === name)?.value;
}

export function findChild(element: XmlElement | undefined, name: string): XmlElement | undefined {
  return element?.children.find((child) => child.name === name);
}

export function listChildren(element: XmlElement | undefined, name: string): readonly XmlElement[] {
  return element?.children.filter((child) => child.name === name) ?? [];
}

/** Text for an attribute value in single quotes. */
export function escapeXml(value: string): string {
  const escapes: Readonly<Record<string, string>> = { "<": "&lt;", ">": "&gt;", "&": "&amp;", "'": "&apos;" };
  return value.replaceAll(/[<>&'\t\n\r]/g, (character) => escapes[character] ?? `&#${character.charCodeAt(0)};`);
}

type Splice = { readonly at: number; readonly removed: number; readonly inserted: string };

/** Collects edits to one document and applies them together. Setting a value that is already there changes nothing. */
export class XmlEdits {
  readonly #text: string;
  readonly #splices: Splice[] = [];
  readonly #appended = new Map<XmlElement, string[]>();

  constructor(text: string) {
    this.#text = text;
  }

  setAttribute(element: XmlElement, name: string, value: string): void {
    const written = `${name}='${escapeXml(value)}'`;
    const found = element.attributes.find((attribute) => attribute.name === name);
    if (found === undefined) {
      const at = element.attributes.at(-1)?.end ?? element.start + 1 + element.name.length;
      this.#splices.push({ at, removed: 0, inserted: ` ${written}` });
    } else if (found.value !== value) {
      this.#splices.push({ at: found.start, removed: found.end - found.start, inserted: written });
    }
  }

  removeAttribute(element: XmlElement, name: string): void {
    const found = element.attributes.find((attribute) => attribute.name === name);
    if (found !== undefined) {
      this.#splices.push({ at: found.start - 1, removed: found.end - found.start + 1, inserted: "" });
    }
  }

  /** Replaces the content of an element, into which no other edit may go. */
  setText(element: XmlElement, text: string): void {
    const { openEnd, closeStart, end } = element;
    if (readXmlText(this.#text, element) === text) {
      return;
    }
    if (openEnd === end) {
      this.append(element, escapeXml(text));
    } else {
      this.#splices.push({ at: openEnd, removed: closeStart - openEnd, inserted: escapeXml(text) });
    }
  }

  /** Removes an element, into which no other edit may go. */
  remove({ start, end }: XmlElement): void {
    this.#splices.push({ at: start, removed: end - start, inserted: "" });
  }

  /** Appends well-formed XML after the last child, on its own line if the other children have their own lines. */
  append(element: XmlElement, fragment: string): void {
    const earlier = this.#appended.get(element);
    if (earlier === undefined) {
      this.#appended.set(element, [fragment]);
    } else {
      earlier.push(fragment);
    }
  }

  apply(): string {
    const appends = [...this.#appended].map(([element, fragments]) => this.#spliceOf(element, fragments));
    const splices = [...this.#splices, ...appends].sort((a, b) => a.at - b.at);
    let result = "";
    let at = 0;
    for (const { at: start, removed, inserted } of splices) {
      result += this.#text.slice(at, start) + inserted;
      at = start + removed;
    }
    return result + this.#text.slice(at);
  }

  #spliceOf(element: XmlElement, fragments: readonly string[]): Splice {
    const { children, openEnd, closeStart, end, name } = element;
    if (closeStart === openEnd && end === openEnd) {
      const inserted = `>${fragments.join("")}</${name}>`;
      const tagEnd = this.#text.lastIndexOf("/", openEnd);
      return { at: tagEnd, removed: openEnd - tagEnd, inserted };
    }
    const before = this.#text.slice(openEnd, children[0]?.start ?? openEnd);
    const separator = before.trim() === "" ? before : "";
    const inserted = fragments.map((fragment) => separator + fragment).join("");
    return { at: children.at(-1)?.end ?? closeStart, removed: 0, inserted };
  }
}
