
# Appended to serve-acts.sh: commands for the TPM and the UEFI variables. TPM commands are written in hex (TPM 2.0 Library, part 3),
# because tpm2-tools would triple the initramfs, and take seconds to start under emulation.
#
#   seal TEXT, unseal              a persistent secret that is bound to PCR 7, as BitLocker's key is
#   set-variable TEXT, variable    a non-volatile UEFI variable
#   keygen, keys                   creates RSA keys until "rest"; prints the numbers of good and failed ones
#   read-cd, unmount-cd            mounts the CD, and prints the SHA-1 of its file "data", past the cache
#   play-cd, played                reads the CD until "rest"; prints the number of reads, and then their distinct results
#   secure-boot, tpm-clock, clock-source
owner=40000001 null=40000007 sealed=81000002 password="00000009 40000009 0000 00 0000"
vendor=6f1c3e52-8d0a-4b7e-9c41-2a5d7e90b3f6

try_tpm() { # try_tpm TAG CODE FIELD...: sets $status and $response
  tag=$1 body=
  shift
  for field in $*; do body=$body$field; done
  printf '%s%08x%s' "$tag" $((${#body} / 2 + 6)) "$body" | xxd -r -p >&3
  response=$(dd bs=4096 count=1 <&3 2>/dev/null | xxd -p -c 4096)
  status=${response:12:8} response=${response:20}
  [ "$status" = 00000000 ]
}
tpm() { try_tpm "$@" || { echo "failed $2: $status" && exit; }; }
open_tpm() {
  [ -e /dev/tpmrm0 ] || { echo "failed: no TPM" && exit; }
  exec 3<>/dev/tpmrm0
}
sized() { printf '%04x%s' $((${#1} / 2)) "$1"; }

start_policy() {
  tpm 8001 00000176 $null $null 0010 00000000000000000000000000000000 0000 01 0010 000b # StartAuthSession
  session=${response:0:8}
  tpm 8001 0000017f "$session" 0000 00000001 000b 03 800000 # PolicyPCR
}

seal() {
  start_policy
  tpm 8001 00000189 "$session" # PolicyGetDigest
  secret=$(sized "0000$(sized "$(printf %s "$argument" | xxd -p -c 4096)")")
  tpm 8002 00000131 $owner "$password" "$secret" "$(sized "0008000b00000412${response}00100000")" 0000 00000000 # CreatePrimary
  object=${response:0:8}
  try_tpm 8002 00000120 $owner $sealed "$password" $sealed # EvictControl: removes an earlier secret
  tpm 8002 00000120 $owner "$object" "$password" $sealed
}

unseal() {
  start_policy
  tpm 8002 0000015e $sealed 00000009 "$session" 0000 00 0000 # Unseal
  echo "${response:12:$((2 * 0x${response:8:4}))}0a" | xxd -r -p
}

read_cd() {
  mkdir -p /cd && { [ -e /cd/data ] || mount -t iso9660 -o ro /dev/sr0 /cd 2>/dev/null; } && echo 3 >/proc/sys/vm/drop_caches &&
    sum=$(sha1sum </cd/data) && echo "${sum%% *}" || echo "no CD"
}

play_cd() {
  while [ -e /tmp/churning ]; do read_cd >>/tmp/played; done
  rm /tmp/playing
}

# "rest" does not wait for the last read, which keeps the CD busy.
wait_for_player() { while [ -e /tmp/playing ]; do sleep 1; done; }

create_key() {
  template=0001000b00040472000000100010080000000000$(sized "$(printf %04x $RANDOM)")
  if try_tpm 8002 00000131 $null "$password" 000400000000 "$(sized "$template")" 0000 00000000 &&
    try_tpm 8001 00000165 "${response:0:8}"; then # CreatePrimary, FlushContext
    echo good
  else
    echo "failed $status"
  fi >>/tmp/keys
}

# Linux makes a variable's file immutable, so each value gets a new variable.
count_variables() { ls /efi | grep -c $vendor; }
set_variable() {
  printf '\007\000\000\000%s\n' "$argument" >/tmp/variable
  dd if=/tmp/variable of="/efi/Lab$(($(count_variables) + 1))-$vendor" 2>/dev/null
}

# Like an operating system, which then writes data that depends on the new state.
write_disk() { dd if=/dev/urandom of=/dev/vda bs=512 seek=262143 count=1 conv=notrunc,fsync 2>/dev/null; }

case $act in
  seal) open_tpm && seal && write_disk && echo done || echo failed ;;
  unseal) open_tpm && unseal ;;
  set-variable) set_variable && write_disk && echo done || echo failed ;;
  variable) dd if="/efi/Lab$(count_variables)-$vendor" 2>/dev/null | tail -c +5 | grep . || echo "failed: no variable" ;;
  keygen) open_tpm && : >/tmp/keys && until_rest create_key && echo done ;;
  keys) echo "$(grep -c good /tmp/keys) $(grep -c failed /tmp/keys)" ;;
  read-cd) read_cd ;;
  play-cd) : >/tmp/played && touch /tmp/playing && until_rest play_cd && echo done ;;
  played) wait_for_player && echo $(wc -l </tmp/played) $(sort -u /tmp/played) ;;
  unmount-cd) umount /cd && echo done || echo failed ;;
  secure-boot) cat /efi/SecureBoot-* 2>/dev/null | xxd -p | grep -c '01$' ;;
  tpm-clock) open_tpm && tpm 8001 00000181 && echo $((0x${response:0:16})) ;; # ReadClock, in milliseconds
  clock-source) cat /sys/devices/system/clocksource/clocksource0/current_clocksource ;;
esac
