# Cleans up after the process that started it has ended.
#
# Standard input is a pipe whose other end only that process has open, so end of file means that it has ended, by exit,
# panic or kill -9. Until then each line registers something:
#
#   +pid N   a process group to kill        -pid N   the group has ended already
#   +dir P   a folder to remove             +quit N  a process that gets SIGQUIT and two seconds first
#
# Signals are ignored: Ctrl-C must not end the one process that cleans up after Ctrl-C.
trap '' INT TERM HUP QUIT

pids=
quitting=
while IFS= read -r line; do
  value=${line#* }
  case $line in
    '+pid '*) pids="$pids $value" ;;
    '-pid '*)
      kept=
      for pid in $pids; do
        [ "$pid" = "$value" ] || kept="$kept $pid"
      done
      pids=$kept
      ;;
    '+quit '*) quitting="$quitting $value" ;;
    '+dir '*) set -- "$@" "$value" ;;
  esac
done

for pid in $quitting; do
  kill -s QUIT "$pid" 2>/dev/null
  for _ in 1 2 3 4 5 6 7 8 9 10; do
    kill -s 0 "$pid" 2>/dev/null || break
    sleep 0.2
  done
done

for pid in $pids; do
  kill -s KILL -- "-$pid" 2>/dev/null
done

# A killed process may still be finishing a write, so removing can fail the first time.
for dir in "$@"; do
  for _ in 1 2 3 4 5 6 7 8 9 10; do
    rm -rf -- "$dir" 2>/dev/null
    [ -e "$dir" ] || break
    sleep 0.2
  done
done
