import { describe, expect, test } from "@jest/globals";
import * as fc from "fast-check";
import { failureWith } from "../../test/fixtures/messages.ts";
import { findChild, parseXml, readAttribute, XmlEdits, XmlFailure } from "./xml-document.ts";

describe("reading", () => {
  test("elements have offsets, attributes are decoded, and opaque sections are skipped", () => {
    const text = `<?xml version='1.0'?>\n<!-- <x> --><a b="1 &lt; &#x32;" c='"'><d/><![CDATA[</a>]]><e:f></e:f></a>\n`;
    const root = parseXml(text);
    expect(root.children.map(({ name }) => name)).toEqual(["d", "e:f"]);
    expect([readAttribute(root, "b"), readAttribute(root, "c")]).toEqual(["1 < 2", '"']);
    expect(text.slice(root.start, root.end)).toBe(text.trimEnd().slice(text.indexOf("<a")));
    const [d, f] = root.children;
    expect([d, f].map((child) => text.slice(child?.start, child?.end))).toEqual(["<d/>", "<e:f></e:f>"]);
  });

  test.each([
    ["", "XmlMalformed/NoRoot"],
    ["<a>", ["XmlMalformed/Unclosed", "<a>"]],
    ["<a></b>", ["XmlMalformed/TagMismatch", "</b> closes <a>"]],
    ["<a/></a>", ["XmlMalformed/TagMismatch", "</a> closes nothing"]],
    ["<a/><b/>", "XmlMalformed/SecondRoot"],
    ["<a/>text", "XmlMalformed/TextOutsideRoot"],
    ["<a b=c/>", ["XmlMalformed/BadTag", "<a>"]],
    ["<a b='1' b='2'/>", "XmlMalformed/DuplicateAttribute"],
    ["<a b='<'/>", ["XmlMalformed/BadTag", "<a>"]],
    ["<a b='&nbsp;'/>", ["XmlMalformed/BadReference", "&nbsp"]],
    ["<a b='&#x110000;'/>", ["XmlMalformed/BadReference", "&#x110000"]],
    ["<a b='R & D'/>", "XmlMalformed/BadReference"],
    ["<!DOCTYPE a [<!ENTITY b 'c'>]><a/>", "XmlMalformed/Declaration"],
    ["<a><!-- </a>", ["XmlMalformed/Unterminated", "<!-- without -->"]],
    ["<a>1 < 2</a>", "XmlMalformed/BadTagStart"],
  ])("%s is refused", (text, message) => {
    expect(() => parseXml(text)).toThrow(failureWith(message));
    expect(() => parseXml(text)).toThrow(XmlFailure);
  });

  test("an error reports its position", () => {
    expect(() => parseXml("<a>\n  <b></c>\n</a>")).toThrow("line 2, column 6");
  });

  test("garbage throws only XmlFailure", async () => {
    const fragment = fc.constantFrom(
      "<",
      ">",
      "/",
      "a",
      "'",
      '"',
      "=",
      " ",
      "&",
      ";",
      "<a>",
      "</a>",
      "<!--",
      "-->",
      "<a b='c'/>",
    );
    await fc.assert(
      fc.property(fc.array(fragment, { maxLength: 30 }), (fragments) => {
        try {
          parseXml(fragments.join(""));
        } catch (error) {
          expect(error).toBeInstanceOf(XmlFailure);
        }
      }),
    );
  });
});

describe("editing", () => {
  const edit = (text: string, change: (edits: XmlEdits) => void): string => {
    const edits = new XmlEdits(text);
    change(edits);
    return edits.apply();
  };

  test("without edits nothing changes", () => {
    const text = `<a  b = "1"\n/>`;
    expect(edit(text, (edits) => edits.setAttribute(parseXml(text), "b", "1"))).toBe(text);
  });

  test("attributes are replaced and added, and escaped", () => {
    const text = `<a b = "1" c="2"><d/></a>`;
    const root = parseXml(text);
    const edited = edit(text, (edits) => {
      edits.setAttribute(root, "b", `<'&\n>`);
      edits.setAttribute(root, "e", "3");
      for (const child of root.children) {
        edits.setAttribute(child, "f", "4");
        edits.setAttribute(child, "g", "5");
      }
    });
    expect(edited).toBe(`<a b='&lt;&apos;&amp;&#10;&gt;' c="2" e='3'><d f='4' g='5'/></a>`);
    expect(readAttribute(parseXml(edited), "b")).toBe(`<'&\n>`);
  });

  test.each([
    ["<a/>", "<a><x/><y/></a>"],
    ["<a ></a >", "<a ><x/><y/></a >"],
    ["<a>\n  <b/>\n</a>", "<a>\n  <b/>\n  <x/>\n  <y/>\n</a>"],
    ["<a>text<b/>tail</a>", "<a>text<b/><x/><y/>tail</a>"],
  ])("%s gets two children", (text, expected) => {
    const root = parseXml(text);
    const edited = edit(text, (edits) => {
      edits.append(root, "<x/>");
      edits.append(root, "<y/>");
    });
    expect(edited).toBe(expected);
    expect(findChild(parseXml(edited), "y")).toBeDefined();
  });
});
