# Completion of Standfast's commands in fish. Generated from the command table.

# Print the completions after these words, one per line, or fail if they are no command.
function __standfast_lookup
  switch "$argv[1]"
@TABLE@    case '*'
      return 1
  end
  return 0
end

function __standfast_complete
  set -l line (commandline -opc)
  set -l cur (commandline -ct)
  set -l path (basename $line[1])
  set -l known (__standfast_lookup $path)
  set -l count 0
  set -l kind
  set -l is_value 0
  for word in $line[2..]
    if test $is_value = 1
      set is_value 0
    else if string match -q -- '-*' $word
      for row in $known
        set -l parts (string split \t -- $row)
        if test "$parts[1]" = option; and test "$parts[2]" = "$word"; and test "$parts[4]" != -
          set is_value 1
          set kind (string sub -s 2 -- $parts[4])
        end
      end
    else if test $count = 0; and __standfast_lookup "$path $word" >/dev/null
      set path "$path $word"
      set known (__standfast_lookup $path)
    else
      set count (math $count + 1)
    end
  end
  if test $is_value = 0
    set kind
    set -l place 0
    for row in $known
      set -l parts (string split \t -- $row)
      switch $parts[1]
        case word
          test $count = 0; and printf '%s\t%s\n' $parts[2] $parts[3]
        case option
          string match -q -- '-*' $cur; and printf '%s\t%s\n' $parts[2] $parts[3]
        case argument
          test $place = $count; and set kind $parts[2]
          set place (math $place + 1)
      end
    end
  end
  switch "$kind"
    case ''
    case files
      __fish_complete_path $cur
    case nodes services devices domains
      standfast names $kind 2>/dev/null
    case '*'
      string split ' ' -- $kind
  end
end

for program in @PROGRAMS@
  complete -c $program -f -a '(__standfast_complete)'
end
