/** The keys of a text or a button on the screen's keyboard, whose layout is the American one unless the guest was told another. */

export type KeyPress = { readonly keysym: number; readonly isShifted: boolean };

export const SHIFT_KEYSYM = 0xffe1;
const OTHERS: Readonly<Record<string, number>> = { "\n": 0xff0d, "\t": 0xff09 };
/** Above Latin-1 a keysym is the code point in the range for Unicode. */
const UNICODE_KEYSYMS = 0x0100_0000;

export const listKeyPresses = (text: string): readonly KeyPress[] =>
  Array.from(text.replaceAll("\r\n", "\n")).map((letter) => {
    const code = letter.codePointAt(0) ?? 0;
    const keysym = OTHERS[letter] ?? (code < 0x100 ? code : UNICODE_KEYSYMS + code);
    return { keysym, isShifted: /[A-Z~!@#$%^&*()_+{}|:"<>?]/.test(letter) };
  });

/** `code` is the key's place on the keyboard, as a browser names it. */
export type ChordKey = readonly [keysym: number, code: string];

const CTRL: ChordKey = [0xffe3, "ControlLeft"];
const ALT: ChordKey = [0xffe9, "AltLeft"];

/** Keys that are held together, and that the user's own system or browser would keep for itself. */
export const KEY_CHORDS: Readonly<Record<string, readonly ChordKey[]>> = {
  "Ctrl Alt Del": [CTRL, ALT, [0xffff, "Delete"]],
  "Ctrl Alt F1": [CTRL, ALT, [0xffbe, "F1"]],
  "Ctrl Alt F2": [CTRL, ALT, [0xffbf, "F2"]],
  "Ctrl Alt F7": [CTRL, ALT, [0xffc4, "F7"]],
  "Alt Tab": [ALT, [0xff09, "Tab"]],
  "Windows key": [[0xffeb, "MetaLeft"]],
};
