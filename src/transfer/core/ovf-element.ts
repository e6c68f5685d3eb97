/** An element of an OVF, whose writers choose their own namespace prefixes: names are compared without them. */
import { readXmlText, type XmlElement } from "../../lib/xml-document.ts";

const localName = ({ name }: { readonly name: string }): string => name.replace(/^.*:/, "");

export class OvfElement {
  readonly #text: string;
  readonly #element: XmlElement;
  readonly name: string;

  /** `text` is the whole document. */
  constructor(text: string, element: XmlElement) {
    this.#text = text;
    this.#element = element;
    this.name = localName(element);
  }

  get children(): readonly OvfElement[] {
    return this.#element.children.map((child) => new OvfElement(this.#text, child));
  }

  /** The children of this name. */
  list(name: string): readonly OvfElement[] {
    return this.children.filter((child) => child.name === name);
  }

  /** Lists all descendants of this name. Iterative, because the depth is untrusted. */
  listAll(name: string): readonly OvfElement[] {
    const found: OvfElement[] = [];
    const stack = this.children.toReversed();
    for (let next = stack.pop(); next !== undefined; next = stack.pop()) {
      if (next.name === name) {
        found.push(next);
      }
      stack.push(...next.children.toReversed());
    }
    return found;
  }

  attribute(name: string): string | undefined {
    return this.#element.attributes.find((attribute) => localName(attribute) === name)?.value;
  }

  /** The text of the first child of this name; undefined where it is empty or has children. */
  readText(name: string): string | undefined {
    const [child] = this.#element.children.filter((each) => localName(each) === name);
    const content = child === undefined ? undefined : readXmlText(this.#text, child)?.trim();
    return content === "" ? undefined : content;
  }
}
