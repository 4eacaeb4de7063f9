# shellcheck shell=bash
_switchyard() {
    # Bash splits words at `=`, `:` and `@`, which flags and the names of contexts have.
    local words=() position word index=0 continues=false
    for position in "${!COMP_WORDS[@]}"; do
        word=${COMP_WORDS[position]}
        if [[ $position -gt 0 && -n $word && ($continues == true || $word =~ ^[=:@]+$) ]]; then
            words[${#words[@]} - 1]+=$word
        else
            words+=("$word")
        fi
        if [[ $word =~ ^[=:@]+$ ]]; then continues=true; else continues=false; fi
        if [[ $position == "$COMP_CWORD" ]]; then index=$((${#words[@]} - 1)); fi
    done

    # Bash replaces only the end of such a word, which it passes as the second argument.
    local whole=${words[index]} candidate
    local kept=${whole%"${2-$whole}"}
    COMPREPLY=()
    while IFS= read -r candidate || [[ -n $candidate ]]; do
        candidate=${candidate#"$kept"}
        if [[ $candidate == *[![:alnum:]_./:@=,+~-]* ]]; then printf -v candidate %q "$candidate"; fi
        COMPREPLY+=("$candidate")
    done < <(_CLAP_COMPLETE_INDEX=$index SWITCHYARD_COMPLETE=bash switchyard -- "${words[@]}" 2>/dev/null)

    if [[ ${COMPREPLY[0]-} == */ ]]; then compopt -o nospace 2>/dev/null || true; fi
}
complete -F _switchyard switchyard
