/**
 * The guest of the smoke test: a boot sector that stores a token in memory and on its disk. It is shipped in the hook's image,
 * which every launcher pod has to pull anyway, so the test needs no other registry.
 *
 * On the serial console, "?" requests the token in memory, the token on disk, and "$". Any other byte is appended to both tokens.
 * A boot clears the token in memory, which distinguishes a failover from a restart.
 */
export const TOKEN_LENGTH = 8;
export const TOKEN_QUERY = "?";

/** An assembler listing of 16-bit x86 code, so that building the image needs no assembler. */
const LISTING = `
  31c0              xor ax, ax
  8ed8              mov ds, ax
  8ec0              mov es, ax
  8ed0              mov ss, ax
  bc007c            mov sp, 0x7c00
  89d5              mov bp, dx ; the boot drive
  fc                cld
  fb                sti
  bf0080            mov di, 0x8000 ; a boot clears the token in memory
  b90800            mov cx, 8
  b02d              mov al, 0x2d ; "-"
  f3aa              rep stosb
  bafb03            mov dx, 0x3fb ; 8 data bits
  b003              mov al, 3
  ee                out dx, al
  f4         idle:  hlt ; until the next timer tick
  bafd03     poll:  mov dx, 0x3fd
  ec                in al, dx
  a801              test al, 1
  74f7              jz idle
  b2f8              mov dl, 0xf8
  ec                in al, dx
  3c3f              cmp al, 0x3f ; "?"
  7417              je reply
  be0180            mov si, 0x8001 ; shift the byte into the token
  bf0080            mov di, 0x8000
  b90700            mov cx, 7
  f3a4              rep movsb
  aa                stosb
  b80103            mov ax, 0x0301 ; write one sector
  bb0080            mov bx, 0x8000
  e82a00            call disk
  ebda              jmp poll
  bf0880     reply: mov di, 0x8008 ; a failed read must not leave the last result
  c60521            mov byte ptr [di], 0x21 ; "!"
  b80102            mov ax, 0x0201 ; read one sector, to just after the token
  89fb              mov bx, di
  e81a00            call disk
  be0080            mov si, 0x8000
  c74410240a        mov word ptr [si+16], 0x0a24 ; "$" and a newline
  b91200            mov cx, 18
  bafd03     send:  mov dx, 0x3fd
  ec                in al, dx
  a820              test al, 0x20
  74f8              jz send
  b2f8              mov dl, 0xf8
  6e                outsb
  e2f3              loop send
  ebb2              jmp poll
  b90200     disk:  mov cx, 2 ; the second sector
  89ea              mov dx, bp
  b600              mov dh, 0
  cd13              int 0x13
  c3                ret
`;

/** KubeVirt expects disk sizes in whole MiB. */
const DISK_BYTES = 2 ** 20;

export function encodeSmokeTestDisk(): Uint8Array {
  const code = LISTING.match(/(?<=^ {2}[0-9a-f]*)[0-9a-f]{2}/gm) ?? [];
  const disk = new Uint8Array(DISK_BYTES);
  disk.set(code.map((byte) => Number.parseInt(byte, 16)));
  disk.set([0x55, 0xaa], 510);
  return disk;
}

export type GuestTokens = { readonly memory: string; readonly disk: string };

/** The last complete reply in the console's output, which may also have messages of the firmware. */
export function parseTokens(output: string): GuestTokens | undefined {
  const [, memory, disk] = [...output.matchAll(/(.{8})(.{8})\$\n/g)].at(-1) ?? [];
  return memory === undefined || disk === undefined ? undefined : { memory, disk };
}
