# Completion of Standfast's commands in bash. Generated from the command table.

# Look up the completions after the words $1. Sets words, options, values and arguments, or fails if they are no command.
_standfast_lookup() {
  case $1 in
@TABLE@  *) return 1 ;;
  esac
}

_standfast() {
  local cur words='' options='' values='' arguments='' line=("${COMP_WORDS[@]}") cword=$COMP_CWORD
  cur=${COMP_WORDS[COMP_CWORD]}
  if declare -F _get_comp_words_by_ref >/dev/null; then
    _get_comp_words_by_ref -n := -c cur -w line -i cword # so that vm:guest is one word
  fi
  local path=${1##*/} word kind='' count=0 is_value=''
  _standfast_lookup "$path"
  for word in "${line[@]:1:cword-1}"; do
    if [[ $is_value ]]; then
      is_value=''
    elif [[ $word == -* ]]; then
      if [[ ";$values" == *";$word="* ]]; then
        is_value=yes kind=";$values"
        kind=${kind#*";$word="} kind=${kind%%;*}
      fi
    elif ((count == 0)) && _standfast_lookup "$path $word"; then
      path+=" $word"
    else
      ((count++))
    fi
  done
  COMPREPLY=()
  if [[ ! $is_value ]]; then
    if [[ $cur == -* ]]; then
      mapfile -t COMPREPLY < <(compgen -W "$options" -- "$cur")
      return
    fi
    ((count == 0)) && mapfile -t COMPREPLY < <(compgen -W "$words" -- "$cur")
    local -a kinds
    IFS=, read -ra kinds <<<"$arguments"
    kind=${kinds[count]-}
  fi
  case $kind in
  '') ;;
  files)
    compopt -o filenames
    local -a found
    mapfile -t found < <(compgen -f -- "$cur")
    COMPREPLY+=("${found[@]}")
    ;;
  nodes | services | devices | domains)
    local - IFS=$'\n' # split into lines, and expand nothing; read would take them byte by byte
    set -f
    for word in $(standfast names "$kind" 2>/dev/null); do
      [[ $word != "$cur"* ]] || printf -v 'COMPREPLY[${#COMPREPLY[@]}]' %q "$word"
    done
    ;;
  *) mapfile -t COMPREPLY < <(compgen -W "$kind" -- "$cur") ;;
  esac
  if declare -F __ltrim_colon_completions >/dev/null; then
    __ltrim_colon_completions "$cur"
  fi
}

complete -F _standfast @PROGRAMS@
