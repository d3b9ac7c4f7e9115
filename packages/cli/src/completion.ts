import type { Command, Option } from 'commander'

// Shell completion. At each Tab, the shell runs `instar __complete` with the arguments up to the cursor, and offers the printed lines. If
// there are none, it offers file names. The scripts contain no command names, so an installed script still works after an update of Instar.

/** The first argument with which a completion script calls `instar`. */
export const shellCompletionArgument = '__complete'

/** The lines of the completion script for each shell. */
export const shellCompletionScripts: ReadonlyMap<string, readonly string[]> = new Map(
  Object.entries({
    bash: [
      '# Add to ~/.bashrc: source <(instar --completion bash)',
      `_instar() { COMPREPLY=($(instar ${shellCompletionArgument} "\${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)); }`,
      'complete -o default -F _instar instar'
    ],
    zsh: [
      '# Add to ~/.zshrc, after compinit: source <(instar --completion zsh)',
      `_instar() { compadd -- $(instar ${shellCompletionArgument} "\${(@)words[2,CURRENT]}" 2>/dev/null) || _files }`,
      'compdef _instar instar'
    ],
    fish: [
      '# Add to ~/.config/fish/config.fish: instar --completion fish | source',
      'function __instar',
      '  set -l word (commandline -ct)',
      `  instar ${shellCompletionArgument} (commandline -opc)[2..] "$word" 2>/dev/null | string match -e ""; or __fish_complete_path "$word"`,
      'end',
      'complete -c instar -f -a "(__instar)"'
    ]
  })
)

/** Returns the subcommands, options or values that can complete the last argument. `words` are the arguments typed after `instar`. */
export function listShellCompletions(program: Command, words: readonly string[]): readonly string[] {
  const last = words.at(-1) ?? ''
  let command = program
  const options = [...program.options]
  let awaitsValue: Option | undefined
  for (const word of words.slice(0, -1)) {
    if (word === '--') return []
    // Bash splits `--data=one` into three words.
    if (word === '=') continue
    const child = awaitsValue === undefined ? command.commands.find(each => each.name() === word) : undefined
    command = child ?? command
    options.push(...(child?.options ?? []))
    awaitsValue = options.find(({ required, long, short }) => required && (word === long || word === short))
  }
  const names = last.startsWith('-')
    ? [...options.flatMap(each => (each.hidden ? [] : (each.long ?? []))), '--help']
    : command.commands.map(each => each.name())
  return (awaitsValue === undefined ? names : (awaitsValue.argChoices ?? [])).filter(each => each.startsWith(last))
}
