#!/bin/busybox sh
# The application of a shop, or of its database, one connection: serve-orders.sh CONNECTION. The act "shop" starts it (serve-acts).
#
# Any line in; an order goes to the disk and is flushed; "ordered" out. While /tmp/ledger has an address, each order is also given to
# the same service there, on port 7604 + CONNECTION. While /tmp/dawdle has a number, each order sleeps for so many microseconds.
connection=$1
is_connected=

ask_ledger() { # ask_ledger ADDRESS
  if [ -z "$is_connected" ]; then
    rm -f "/tmp/asked$connection" "/tmp/answered$connection"
    mkfifo "/tmp/asked$connection" "/tmp/answered$connection"
    nc "$1" $((7604 + connection)) <"/tmp/asked$connection" >"/tmp/answered$connection" &
    exec 7>"/tmp/asked$connection" 8<"/tmp/answered$connection"
    is_connected=yes
  fi
  echo order >&7 && read -r answer <&8 && [ "$answer" = ordered ]
}

while read -r order; do
  read -r microseconds </tmp/dawdle && usleep "$microseconds"
  if read -r address </tmp/ledger && ! ask_ledger "$address"; then
    echo "error: ledger"
    exit 1
  fi
  dd of=/dev/vda bs=512 seek="$connection" conv=sync,notrunc,fsync oflag=direct 2>/dev/null <<END || { echo "error: write"; continue; }
$order
END
  echo ordered
done
