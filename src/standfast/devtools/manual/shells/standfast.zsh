#compdef @PROGRAMS@
# Completion of Standfast's commands in zsh. Generated from the command table.

# Look up the completions after the words $1. Sets known, flags, values and arguments, or fails if they are no command.
_standfast_lookup() {
  case $1 in
@TABLE@  *) return 1 ;;
  esac
}

_standfast() {
  local -a known flags kinds names
  local values arguments path_=${words[1]:t} word kind='' is_value=''
  integer count=0
  _standfast_lookup $path_
  for word in "${(@)words[2,CURRENT-1]}"; do
    if [[ -n $is_value ]]; then
      is_value=''
    elif [[ $word == -* ]]; then
      if [[ ";$values" == *";$word="* ]]; then
        is_value=yes kind=";$values"
        kind=${kind#*";$word="} kind=${kind%%;*}
      fi
    elif (( count == 0 )) && _standfast_lookup "$path_ $word"; then
      path_+=" $word"
    else
      (( count += 1 ))
    fi
  done
  if [[ -z $is_value ]]; then
    if [[ $PREFIX == -* ]]; then
      _describe -o option flags
      return
    fi
    kinds=("${(@s:,:)arguments}")
    kind=${kinds[count+1]-}
    if (( count == 0 && $#known )); then
      _describe command known && [[ -z $kind ]] && return
    fi
  fi
  case $kind in
  '') _message 'no completions' ;;
  files) _files ;;
  nodes|services|devices|domains)
    names=("${(@f)$(standfast names $kind 2>/dev/null)}")
    compadd -a names
    ;;
  *) compadd -- ${=kind} ;;
  esac
}

_standfast "$@"
