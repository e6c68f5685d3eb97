#!/bin/busybox sh
# A web shop, one connection: serve-web-shop.sh DATABASE, the address of a small guest that was started with twinrun.ledger.
#
# Each HTTP request is an order: the answer "stored" leaves once the database has the order on its disk. The connection to the
# database lasts as long as the customer's. If the database is not there or fails, the customer's connection is closed.
if [ $# = 1 ]; then
  exec nc "$1" 7700 -e /bin/serve-web-shop.sh "$1" connected 3<&0 4>&1
fi

# From here on the standard input and output are the database's, and 3 and 4 the customer's.
order=0
while read -r header <&3; do
  [ ${#header} -le 1 ] || continue # A request ends with an empty line.
  order=$((order + 1))
  echo "$order"
  read -r stored rest && [ "$stored" = "$order" ] || exit 1
  printf 'HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\nstored\n' >&4
done
