/**
 * Encoding detection for text files. Notepad and PowerShell's `>` write UTF-16, which XML and YAML parsers must accept.
 * Older Windows programs write XML in the code page that its declaration names.
 */

/** UTF-8 unless the bytes show UTF-16. A byte order mark is left out of the text. */
export const decodeText = (bytes: Uint8Array): string => decodeAs(findUtf16(bytes) ?? "utf-8", bytes);

/** Decodes XML, whose declaration may name another encoding. */
export function decodeXml(bytes: Uint8Array): string {
  const declaration = decodeAs("latin1", bytes.subarray(0, 200));
  const [, declared = "utf-8"] = /^<\?xml[^>]*?\sencoding\s*=\s*["']([\w.-]+)["']/.exec(declaration) ?? [];
  // If "UTF-16" can be read in single bytes, the text was saved as UTF-8 after its declaration was written.
  return decodeAs(findUtf16(bytes) ?? (/^utf-?16/i.test(declared) ? "utf-8" : declared), bytes);
}

/** Both formats begin with an ASCII character, so a zero beside it shows UTF-16 without a mark. */
function findUtf16([first, second]: Uint8Array): string | undefined {
  if (first === undefined || second === undefined || first === second) {
    return undefined;
  }
  if (second === 0 || (first === 0xff && second === 0xfe)) {
    return "utf-16le";
  }
  return first === 0 || (first === 0xfe && second === 0xff) ? "utf-16be" : undefined;
}

function decodeAs(encoding: string, bytes: Uint8Array): string {
  try {
    return new TextDecoder(encoding).decode(bytes);
  } catch {
    return new TextDecoder().decode(bytes); // An unknown encoding is usually a misspelt UTF-8.
  }
}
