/** `completion`: the scripts with which a shell asks this program for candidates. */
import { usageError } from "../../../lib/cli-failure.ts";
import type { Session, Command } from "../shell/session.ts";

export const SHELLS = ["bash", "zsh", "fish"] as const;

export const COMPLETION_COMMAND: Command = {
  summary: "print the completion script of a shell",
  usage: "bash|zsh|fish",
  arguments: { min: 1, max: 1 },
  flags: {},
  details: [
    "When you type `kubectl twinrun`, kubectl calls the program kubectl_complete-twinrun, which is installed " +
      "beside this program; kubectl's own completion must be on. The script that this command prints is for calling " +
      "kubectl-twinrun directly.",
  ],
  examples: [
    {
      line: "completion bash > /etc/bash_completion.d/kubectl-twinrun",
      summary: "install completion for every user",
    },
  ],
  run: runCompletion,
};

/** The hidden subcommand that prints candidates. */
export const COMPLETE_COMMAND = "__complete";

export const COMPLETION_SCRIPTS: Readonly<Record<(typeof SHELLS)[number], string>> = {
  bash: `# bash completion of kubectl-twinrun
_kubectl_twinrun() {
  local line directive=4 word=\${COMP_WORDS[COMP_CWORD]} candidates=()
  while IFS= read -r line; do
    case $line in
      :*) directive=\${line#:} ;;
      *) candidates+=("\${line%%$'\\t'*}") ;;
    esac
  done < <(kubectl-twinrun ${COMPLETE_COMMAND} "\${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
  if [ "$word" = "=" ]; then word=; fi
  mapfile -t COMPREPLY < <(compgen -W "\${candidates[*]}" -- "$word")
  if [ "$directive" = 0 ]; then compopt -o default; fi
}
complete -F _kubectl_twinrun kubectl-twinrun
`,
  zsh: `#compdef kubectl-twinrun
# zsh completion of kubectl-twinrun
_kubectl_twinrun() {
  local line directive=4
  local -a candidates
  while IFS= read -r line; do
    case $line in
      :*) directive=\${line#:} ;;
      *$'\\t'*) candidates+=("\${\${line%%$'\\t'*}//:/\\\\:}:\${line#*$'\\t'}") ;;
      *) candidates+=("\${line//:/\\\\:}") ;;
    esac
  done < <(kubectl-twinrun ${COMPLETE_COMMAND} "\${(@)words[2,CURRENT]}" 2>/dev/null)
  if [[ $directive == 0 ]]; then _files; else _describe 'kubectl-twinrun' candidates; fi
}
compdef _kubectl_twinrun kubectl-twinrun
`,
  fish: `# fish completion of kubectl-twinrun
function __kubectl_twinrun_complete
  set -l words (commandline -opc) (commandline -ct)
  kubectl-twinrun ${COMPLETE_COMMAND} $words[2..-1] 2>/dev/null | string match -v -r '^:[0-9]+$'
end
complete -c kubectl-twinrun -f -a '(__kubectl_twinrun_complete)'
`,
};

function runCompletion({ invocation, terminal }: Session): Promise<number> {
  const [word] = invocation.names;
  const shell = SHELLS.find((each) => each === word);
  if (shell === undefined) {
    throw usageError(`completion is for ${SHELLS.join(", ")}, not for ${word ?? ""}`);
  }
  terminal.print([COMPLETION_SCRIPTS[shell].trimEnd()]);
  return Promise.resolve(0);
}
