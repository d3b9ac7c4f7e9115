// The commands that advice can name. Each one is built together with its words, so that a text and its record cannot differ.

import { defined } from '../primitives/defined.js'
import { isRevertibleToSnapshot } from '../version-log/layout.js'
import { updateAt, type VersionLog } from '../version-log/version-log.js'

/** The commands that an operator gives through the control API. */
export type OperatorOrder = 'approve' | 'goNow' | 'hold' | 'resume' | 'rollBack'

/** A command that can end a problem. */
export interface Remedy {
  readonly command: string
  /** Set for a command of the peer's operator. */
  readonly order?: OperatorOrder | undefined
  readonly version?: number | undefined
  /** The values of these options of `instar release`. `from` needs a module if the release also supersedes that version. */
  readonly supersedes?: number | undefined
  readonly reads?: number | undefined
  readonly from?: number | undefined
}

/** A clause that says what a person can do, with the command that it names. */
export interface Choice {
  readonly words: string
  readonly remedy?: Remedy
}

/** Returns the choice to run a command, which takes the place of `%` in the words. */
export function run(words: string, command: string, fields?: Omit<Remedy, 'command'>): Required<Choice> {
  return { words: words.replace('%', `\`instar ${command}\``), remedy: { command: `instar ${command}`, ...fields } }
}

/** Returns the commands for a version. @param channel the value of `--channel`, if the network has channels */
export function commandsOn(log: VersionLog, version: number, channel: string | undefined) {
  const isUpdate = updateAt(log, version) !== undefined
  const option = channel === undefined ? '' : ` --channel ${channel}`
  const release = isUpdate ? 'release --instar <archive>' : `release${option}`
  const { reverts, classes = [] } = log[version - 1]?.descriptor ?? {}
  return {
    approve: (words: string, which = version) =>
      run(words, `peer approve ${which}`, { order: 'approve', version: which }),
    goNow: (words: string) => run(words, `peer approve ${version} --now`, { order: 'goNow', version }),
    retry: (words: string) => run(words, `resume --local ${version}`, { order: 'resume', version }),
    hold: (words: string) => run(words, `halt --local ${version}`, { order: 'hold', version }),
    rollBack: (words: string) => run(words, `halt --local ${version}`, { order: 'rollBack', version }),
    resume: (words = 'go on with %') => run(words, `resume ${version}`, { version }),
    repair: (words = 'release a repair') => run(isUpdate ? 'release another update' : words, release),
    /** A plain release does not supersede a version that only waits, and would wait behind it. Here `%` stands for the options. */
    supersede(words = 'release a repair with %', more: Pick<Remedy, 'supersedes' | 'reads' | 'from'> = {}) {
      if (isUpdate) return run('release another update', release)
      const fields = defined({ supersedes: version, ...more })
      const options = Object.entries(fields)
        .map(([name, value]) => `--${name} ${value}${name === 'from' ? '=<module>' : ''}`)
        .join(' ')
      return run(words.replace('%', `\`${options}\``), `${release} ${options}`, fields)
    },
    /** A revert cannot be reverted, but it can be repeated on the other data. */
    revert(words = 'run %') {
      if (reverts === undefined) return !isUpdate && version > 1 && run(words, `revert${option}`)
      const other = reverts === 'snapshot' ? 'current' : 'snapshot'
      return classes.some(isRevertibleToSnapshot) && run('try %', `revert${option} --on ${other}`)
    }
  }
}
