#!/bin/busybox sh
# A web shop, one connection: serve-web-shop.sh DATABASE, the address of the large guest.
#
# Each HTTP request is an order: a row is inserted in PostgreSQL, and the answer "stored" leaves once that is committed. The
# connection to the database lasts as long as the customer's. If the database is not there, the customer's connection is closed.
if [ $# = 1 ]; then
  exec nc "$1" 5432 -e /bin/serve-web-shop.sh "$1" connected 3<&0 4>&1
fi

# The standard input and output are PostgreSQL's now, 3 and 4 the customer's. The shell cannot parse the database's binary
# messages, so the statement returns a line of its own.
statement="insert into pgbench_history (delta, mtime) values (0, now()) returning E'\\nstored\\n'"
length=$(printf %03o $((${#statement} + 5)))
printf '\000\000\000\022\000\003\000\000user\000lab\000\000'
while read -r header <&3; do
  [ ${#header} -le 1 ] || continue # A request ends with an empty line.
  printf "Q\\000\\000\\000\\$length%s\\000" "$statement"
  line=
  until [ "$line" = stored ]; do
    read -r line || exit 1
  done
  printf 'HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\nstored\n' >&4
done
