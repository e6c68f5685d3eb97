/** Maps text and key combinations to VNC key presses. Assumes the US layout, the default unless the guest sets another. */

export type KeyPress = { readonly keysym: number; readonly isShifted: boolean };

export const SHIFT_KEYSYM = 0xffe1;
const CONTROL_KEYSYMS: Readonly<Record<string, number>> = { "\n": 0xff0d, "\t": 0xff09 };
/** Above Latin-1 a keysym is the code point in the range for Unicode. */
const UNICODE_KEYSYMS = 0x0100_0000;

export const listKeyPresses = (text: string): readonly KeyPress[] =>
  Array.from(text.replaceAll("\r\n", "\n")).map((letter) => {
    const code = letter.codePointAt(0) ?? 0;
    const keysym = CONTROL_KEYSYMS[letter] ?? (code < 0x100 ? code : UNICODE_KEYSYMS + code);
    return { keysym, isShifted: /[A-Z~!@#$%^&*()_+{}|:"<>?]/.test(letter) };
  });

/** `code` is the physical key, as in KeyboardEvent.code. */
export type ChordKey = readonly [keysym: number, code: string];

const CTRL: ChordKey = [0xffe3, "ControlLeft"];
const ALT: ChordKey = [0xffe9, "AltLeft"];

/** Key combinations that the user's OS or browser would intercept. */
export const KEY_CHORDS: Readonly<Record<string, readonly ChordKey[]>> = {
  "Ctrl Alt Del": [CTRL, ALT, [0xffff, "Delete"]],
  "Ctrl Alt F1": [CTRL, ALT, [0xffbe, "F1"]],
  "Ctrl Alt F2": [CTRL, ALT, [0xffbf, "F2"]],
  "Ctrl Alt F7": [CTRL, ALT, [0xffc4, "F7"]],
  "Alt Tab": [ALT, [0xff09, "Tab"]],
  "Windows key": [[0xffeb, "MetaLeft"]],
};
