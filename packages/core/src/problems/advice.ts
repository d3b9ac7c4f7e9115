// The table of all problems that can keep a version from advancing at a peer, each with its status message and its remedies. It implements
// promise C of docs/internals/rules.md: no wait is silent.
// A new wait that needs a person gets a row here. Its rule returns the row's code in a `Wait`.

import {
  comparePhases,
  describePhase,
  findInstarUpdate,
  formatShortPeerIds,
  fullTextOf,
  isRevertibleToSnapshot,
  listRequiredGrants,
  omitUndefined,
  type Phase,
  type ReasonOrText,
  shortenPeerId,
  stripFullStop,
  type VersionLog
} from '@instar/formats'
import type { ProblemWaitCode } from '../state/wait.js'

/** The kind of a problem. Peers send the codes of waits to each other in the announcement field `needs`, so those codes must not be renamed. */
export type ProblemCode = keyof typeof problemDefinitions

/** Why a version does not advance at a peer. */
export interface Problem extends ProblemDetails {
  readonly code: ProblemCode
}

interface ProblemDetails {
  readonly version: number
  /** Set while the peer's own retries may still solve the problem, so that no person needs to act yet. */
  readonly endsByItself?: boolean
  /**
   * The details of the problem, such as an error message. Omit this field if another status message already shows the details. Without the
   * field, the status shows no separate message for this problem.
   */
  readonly cause?: ReasonOrText | undefined
  readonly phase?: Phase
  /** The other peers that cause the problem. */
  readonly peers?: Parameters<typeof formatShortPeerIds>[0]
  /** The deadline of the upgrade, as an ISO 8601 time. */
  readonly at?: string
}

/** The information about the affected peer that is needed to build the advice for a problem. */
export interface AdviceContext {
  readonly log: VersionLog
  readonly running: number
  readonly channel?: string | undefined
  /** Set if the authors have stopped the version. */
  readonly stop?: 'halted' | 'reverted' | undefined
  /**
   * Tests whether the peer would accept a suggested command. Only the affected peer can provide this function. If it is absent, the advice
   * is addressed to the authors instead of the peer's operator.
   */
  readonly accepts?: (remedy: Remedy) => boolean
}

type AdviceInput = ProblemDetails &
  AdviceContext &
  ReturnType<typeof createCommandSuggestions> & { name: string; isUpdate: boolean; why: string }
/** The advice as a list of sentences. Each sentence lists alternative actions, and `false` marks one that does not apply. */
type Sentences = ReadonlyArray<ReadonlyArray<Choice | string | false>>

interface ProblemDefinition {
  /** Builds the message for the peer's status, without a full stop. The default is "Version 2 waits here: …". */
  readonly says?: (it: AdviceInput) => string
  readonly remedy: (it: AdviceInput) => Sentences
  /** Builds the advice that `instar release` shows to the authors, if it differs from the advice for the operator. */
  readonly forAuthors?: (it: AdviceInput) => Sentences
  /**
   * Set for a local problem of the peer's machine, such as a full disk. Other peers then report this peer and do not wait for it. An
   * approval cannot override such a problem.
   */
  readonly blocks?: true
  /** The texts with which the dashboard explains the effect of its approve and resume buttons. */
  readonly effects?: { readonly approve?: string; readonly resume?: string }
}

const describeBlocked = (it: AdviceInput) => `${it.name} is blocked at this peer: ${it.why}`
const describeInconclusive = (it: AdviceInput) => `${it.name} is inconclusive: ${it.why}`
const describeCrashing = (it: AdviceInput) => `${it.name} is ${describePhase(it.phase ?? 'committed')}, and ${it.why}`
const describeFailedRollback = (it: AdviceInput) => `${it.name} cannot be rolled back here: ${it.why}`
const describeRemoteFailure = (it: AdviceInput) =>
  `${it.name} has failed at ${formatShortPeerIds(it.peers ?? [])}: ${it.why}. \`instar why\` there shows the whole error`
const listFixChoices = (it: AdviceInput) => [
  it.repair('release a fix with %'),
  it.revert('take the version back with %')
]
const listTrialChoices = (it: AdviceInput) => [
  it.approve('% keeps it'),
  it.rollBack('% rolls it back'),
  it.repair('a repair replaces it')
]
const keepVersionEffects = { approve: 'This peer keeps the version, and turns off the health checks of its trial.' }

function suggestGrantList({ log, version }: AdviceInput, words: string): Choice | false {
  const classes = log[version - 1]?.descriptor.classes ?? []
  return (
    classes.some(each => listRequiredGrants(each.program).length > 0) && suggestCommand(words, 'service grant list')
  )
}

function listPauseRemedies(it: AdviceInput, repair: Choice): Sentences {
  if (it.stop === 'reverted') return [['the version is reverted, and the next release supersedes it']]
  return [[repair, it.revert(), it.resume()]]
}

const waitDefinitions = {
  trust: { remedy: () => [[suggestCommand('renew the trust documents with %', 'network renew')]] },
  failures: {
    remedy: it => [
      [it.supersede(), it.resume()],
      [it.phase !== 'trial' && it.approve('% lets this peer upgrade despite the pause')]
    ],
    forAuthors: it => [[it.supersede(), it.resume()]],
    effects: { approve: 'This peer upgrades, although the version has failed or is inconclusive at other peers.' }
  },
  documents: {
    says: describeBlocked,
    remedy: () => [['connect the peer to a member that has the newest trust documents']]
  },
  contact: { remedy: it => [['connect the peer to another member', it.approve('run %')]] },
  lapsed: { remedy: it => [['admit the peer again', it.goNow('run %')]] },
  machine: {
    blocks: true,
    says: describeBlocked,
    remedy: () => [['provide the missing resource on the machine']],
    forAuthors: it => [
      ['provide the missing resource on the machine', it.supersede('lower the requirements in a release with %')]
    ]
  },
  steps: {
    blocks: true,
    says: it => `${it.name} cannot run here, because ${it.why}`,
    remedy: it => [[it.supersede('release a repair with % that has or reads that step')]]
  },
  config: {
    blocks: true,
    says: it => `${it.name} waits for its configuration: ${it.why}`,
    // The advice does not repeat the command, because the problem's cause already shows it with the name of the missing value.
    remedy: it => [
      [suggestCommand('the peer then continues by itself', 'service config --set <name>')],
      [suggestGrantList(it, '% shows the requested grants')]
    ],
    forAuthors: it => [
      [
        suggestCommand('set the values there with %', 'service config --set <name>'),
        suggestGrantList(it, 'give the grants that % shows there')
      ]
    ]
  },
  download: {
    blocks: true,
    says: it => it.why,
    remedy: it => [
      [suggestCommand(`if no peer has it, run % with the code of version ${it.version}`, 'peer add-bundle <path>')]
    ]
  },
  // The problem's cause names the version whose code is lost. That is a different version from the one that has to wait.
  lostCode: {
    blocks: true,
    remedy: it => [
      [suggestCommand('if no peer has that code, give it to the peer with %', 'peer add-bundle <path>')],
      [it.approve('if the code exists nowhere, % upgrades that peer without a rehearsal and without a rollback')]
    ],
    effects: { approve: 'This peer upgrades without a rehearsal, and cannot return to the running version.' }
  },
  rehearsal: {
    blocks: true,
    remedy: it => [
      ['remove the cause; the peer then tries again by itself'],
      [it.phase === 'waiting' && suggestCommand('% at that peer retries immediately', 'peer rehearse')]
    ]
  },
  attempt: {
    says: it =>
      it.isUpdate ? describeBlocked(it) : `The last attempt to upgrade to version ${it.version} failed: ${it.why}`,
    remedy: it => [it.endsByItself ? [] : ['remove the cause', it.supersede()], ['the peer keeps trying']]
  },
  database: {
    says: it =>
      `${it.name} is on trial here, and its database ${it.why} does not answer, even with the program stopped`,
    remedy: it => [
      ['bring the database back; the trial then begins afresh'],
      [it.approve('% starts the program without waiting')]
    ]
  },
  // Other peers keep waiting for this one, because the version itself may have caused the outage, for example by filling the disk.
  outage: {
    remedy: it => [
      ['remove the cause; the peer then continues by itself'],
      [it.phase === 'trial' && it.rollBack('if the version is the cause, % rolls it back')]
    ]
  },
  schedule: {
    remedy: it => [[it.supersede('choose another schedule and release a repair with %'), it.goNow('run %')]]
  },
  pause: {
    remedy: it => [[it.approve('allow the pause with %')]],
    effects: { approve: 'This peer upgrades, although that takes longer than callers can wait.' }
  },
  settled: { remedy: it => [['let the program finish its work', it.goNow('interrupt it with %')]] },
  window: { remedy: () => [[suggestCommand('set other windows with %', 'peer policy windows')]] },
  group: {
    remedy: () => [
      [
        'bring the missing members of its group back',
        suggestCommand('remove them from the group with %', 'member group')
      ]
    ]
  },
  verdict: {
    remedy: it => [[it.approve('keep the version with %'), it.rollBack('roll it back with %')]],
    effects: keepVersionEffects
  },
  /** The fallback for a kind of wait that a newer release of Instar announces, and that this release does not know. */
  unknown: { remedy: () => [[suggestCommand('run % for the remedy', 'status')]] }
} satisfies Record<ProblemWaitCode | 'unknown', ProblemDefinition>

const inconclusiveDefinitions = {
  caught: {
    says: describeInconclusive,
    remedy: it => [
      [
        it.repair('a repair replaces it'),
        it.approve('% accepts it at one peer'),
        it.resume('% accepts it at all peers')
      ]
    ],
    forAuthors: it => [
      ['that peer still runs the old release'],
      listFixChoices(it),
      [it.resume('to accept the difference at all peers, run %')]
    ],
    effects: { approve: 'This peer upgrades, although the replay has caught the version.' }
  },
  losesData: {
    says: describeInconclusive,
    remedy: it => [[it.repair('a repair replaces it'), it.approve('% accepts this loss at one peer')]],
    forAuthors: it => [
      ['that peer still runs the old release, with all its data'],
      listFixChoices(it),
      ['if the loss is intended, release the same code again with --drops <name>']
    ],
    effects: { approve: 'This peer upgrades, and loses that data.' }
  },
  inconclusiveRehearsal: {
    says: describeInconclusive,
    remedy: it => [
      [
        suggestCommand(`remove the cause and run %${it.accepts ? '' : ' at that peer'}`, 'peer rehearse'),
        it.approve('run % to upgrade without that check')
      ]
    ],
    effects: {
      approve: 'This peer upgrades without that check, although the service may lose data or not start again.'
    }
  },
  inconclusiveTrial: {
    says: describeInconclusive,
    remedy: it => [listTrialChoices(it)],
    forAuthors: it => [listFixChoices(it), [it.approve('if the version is sound, run % there')]],
    effects: keepVersionEffects
  }
} satisfies Record<string, ProblemDefinition>

const problemDefinitions = {
  ...waitDefinitions,
  ...inconclusiveDefinitions,

  // In the following problems, the version has failed at this peer. Other peers see all of them as `failed`.
  failed: {
    says: it =>
      `${it.name} ${it.isUpdate ? 'has failed here' : `does not work here (${describePhase(it.phase ?? 'failed')})`}: ${it.why}`,
    remedy: it => [
      [it.stop ? 'its authors have stopped it, so wait for their next release' : it.retry('% tries it again')]
    ],
    forAuthors: it => [[...listFixChoices(it), it.isUpdate && it.resume()]],
    effects: { resume: 'This peer tries the version once more.' }
  },
  trialFailed: {
    says: it => `${it.name} is on trial here and failed: ${it.why}`,
    remedy: it => [listTrialChoices(it)],
    effects: keepVersionEffects
  },
  rollbackFailed: { says: describeFailedRollback, remedy: () => [] },
  rollbackGivenUp: {
    says: describeFailedRollback,
    remedy: it => [
      ['the peer has given up, and keeps running it'],
      [it.supersede('release a version with %'), it.retry('try again with %')]
    ],
    effects: { resume: 'This peer tries the rollback once more.' }
  },
  crashLoop: { says: describeCrashing, remedy: it => [[it.repair(), it.revert()]] },
  firstVersionCrashes: {
    says: describeCrashing,
    remedy: it => [
      [`if this peer has adopted its data, check that version ${it.version} has written that data (\`--at-version\`)`],
      [it.repair('otherwise, release a repair'), it.revert()]
    ]
  },
  failsCalls: {
    says: it => `${it.name} is committed here, and then failed with real calls: ${it.why}`,
    remedy: it => [
      ['this problem clears when the measurements recover'],
      [it.repair(), it.revert()],
      [it.retry('if you have removed the cause, % resets the count of failed calls')],
      [it.approve('if these measurements are normal, % accepts them')]
    ],
    effects: {
      resume: 'This peer resets its count of failed calls.',
      approve: 'This peer accepts the measurements, and stops monitoring the version.'
    }
  },
  leftOut: { says: it => `${it.name} is not served here until the upgrade, because ${it.why}`, remedy: () => [] },

  // The simulation object of an old version has failed after the commit (R8).
  simulationFails: {
    says: it =>
      `${it.name} is still served here, but a command has no effect if its simulation object fails: ${it.why}`,
    remedy: it => [
      [
        it.repair('fix the twin or simulation object and publish it with %'),
        suggestCommand(`stop serving version ${it.version} with %`, `peer retire ${it.version}`)
      ]
    ]
  },
  retiredAfterFailure: {
    says: it => `${it.name} is no longer served here, after a failure of its simulation object: ${it.why}`,
    remedy: it => [['upgrade its callers'], [suggestCommand('% clears this problem', `peer retire ${it.version}`)]]
  },

  // In the following problems, the authors' signed documents, such as a halt, keep the peer from installing the version.
  halted: {
    remedy: it =>
      it.stop === 'reverted'
        ? [['the next release supersedes it']]
        : [
            [it.resume('the halt lasts until %')],
            [!it.isUpdate && it.supersede('a release with % lets this peer skip the version')]
          ],
    forAuthors: it => [listFixChoices(it)]
  },
  blocksLater: {
    remedy: it => [[it.supersede('the authors can supersede both with %'), it.resume('try again with %')]]
  },
  notReverted: { remedy: it => [listFixChoices(it)] },
  noUpgrade: {
    says: it => `${it.name} has no upgrade from version ${it.running}, which runs here`,
    remedy: it => [
      [
        it.supersede('if the peer cannot roll back, the authors must write that upgrade, and release it with %', {
          supersedes: it.running,
          from: it.running
        })
      ]
    ]
  },

  // The following problems are caused by other peers.
  failedElsewhere: { says: describeRemoteFailure, remedy: it => listPauseRemedies(it, it.repair()) },
  // This remedy needs `--supersedes`. The bad version is committed, and only its calls fail. So after a release without that option, the
  // waiting peers would still install the bad version.
  failsCallsElsewhere: { says: describeRemoteFailure, remedy: it => listPauseRemedies(it, it.supersede()) },
  inconclusiveElsewhere: {
    says: it => `${it.name} is inconclusive at ${formatShortPeerIds(it.peers ?? [])}, so later waves wait: ${it.why}`,
    remedy: it => listPauseRemedies(it, it.repair())
  },
  blockedElsewhere: {
    says: it => `${it.name} waits at ${formatShortPeerIds(it.peers ?? [])}: ${it.why}`,
    remedy: () => [[suggestCommand('run % there', 'status')]]
  },
  stuckElsewhere: {
    says: it =>
      `${it.name} waits here for ${formatShortPeerIds(it.peers ?? [])}, where it makes no progress: ${it.why}`,
    remedy: () => [[suggestCommand('run % there', 'why')]]
  },

  // In the following problems, the deadline of the upgrade is near or has passed (R16).
  due: {
    says: it => `${it.name} is due here by ${it.at}, and needs your approval`,
    remedy: it => [[it.approve('% lets this peer upgrade')], ['the deadline does not replace your approval']]
  },
  deadlineNear: {
    says: it => `${it.name} still waits here, and its deadline is near. At ${it.at}, ${it.why}`,
    remedy: it => [[suggestCommand('% shows what it waits for', 'why')], [it.hold('% keeps it waiting')]]
  },
  overdue: {
    says: it => `${it.name} has been overdue here since ${it.at}, and this peer is held back: ${it.why}`,
    remedy: () => []
  }
} satisfies Record<string, ProblemDefinition>

/** Whether a code names a kind of wait that peers announce. */
export function isWaitCode(code: string): code is keyof typeof waitDefinitions {
  return Object.hasOwn(waitDefinitions, code)
}

/** Whether a code names a kind of inconclusive result. */
export function isInconclusiveCode(code: string): boolean {
  return Object.hasOwn(inconclusiveDefinitions, code)
}

/** Whether a problem code names a wait that is caused by the peer's own machine, such as a full disk or a missing configuration value. */
export function isLocalBlockerCode(code: string): boolean {
  return isWaitCode(code) && 'blocks' in waitDefinitions[code]
}

/** Returns the table row that defines the message and the remedies of a problem. */
export function problemDefinitionOf({ code }: Problem): ProblemDefinition {
  return problemDefinitions[code]
}

/** The remedy for a problem, for an operator or an author. `next` is the readable text, and `remedies` lists the commands that this text mentions. */
export interface Advice {
  readonly next: string
  readonly remedies: Remedy[]
}

/**
 * Builds the message and the advice for a problem. `text` is the complete text for the peer's own status: the message, followed by the
 * advice in `next`.
 */
export function buildProblemAdvice(problem: Problem, context: AdviceContext): Advice & { readonly text: string } {
  const { says, remedy, forAuthors = remedy } = problemDefinitionOf(problem)
  const it = toAdviceInput(problem, context)
  const advice = toAdvice((context.accepts ? remedy : forAuthors)(it), context)
  return { ...advice, text: `${says?.(it) ?? `${it.name} waits here: ${it.why}`}. ${advice.next}`.trimEnd() }
}

/**
 * Builds the authors' remedy for a peer that is stuck before a bad version. The authors need it when their next release would not
 * supersede the bad version by default.
 * @param canSkip whether the peer can skip the version even if no release supersedes it
 */
export function buildAdviceToSkipVersion(problem: Problem, context: AdviceContext, canSkip: boolean): Advice {
  const it = toAdviceInput(problem, context)
  const { version, running, log } = it
  const toSkip = `to let the peer skip version ${version}`
  const skip =
    version < log.length
      ? it.approve(`${toSkip}, run % there`, log.length)
      : it.repair(`release a fix with %, which lets the peer skip version ${version}`)
  const supersede =
    running < version
      ? it.supersede(`${toSkip}, release again with %`)
      : it.supersede(`${toSkip}, release again with %, if your code reads the data of that version`, { reads: running })
  // If neither the new nor the old version starts, the new version stays in a phase before `trial`. The peer then retries by itself, so do
  // not suggest a retry.
  const isRetrying = comparePhases(problem.phase ?? 'failed', 'trial') < 0
  const goOn = isInconclusiveCode(problem.code)
    ? it.approve('if the version is sound, run % there')
    : problem.code === 'halted'
      ? it.resume('if the version is sound, run %')
      : !isRetrying && it.retry('to try it again, run % there')
  return toAdvice([[canSkip ? skip : supersede], [goOn]], context)
}

/** Describes a problem that a peer has announced, in a sentence without a full stop. */
export function describeRemoteProblem({ code, version, cause = 'no cause is known' }: Problem, peer: string): string {
  const verb = isWaitCode(code) ? 'waits' : isInconclusiveCode(code) ? 'is inconclusive' : 'failed'
  return `Version ${version} ${verb} at peer ${shortenPeerId(peer)}: ${stripFullStop(fullTextOf(cause))}`
}

function toAdviceInput(problem: Problem, context: AdviceContext): AdviceInput {
  const { version, cause = '' } = problem
  const isUpdate = findInstarUpdate(context.log, version) !== undefined
  const name = isUpdate ? `The update of Instar in version ${version}` : `Version ${version}`
  const commands = createCommandSuggestions(context.log, version, context.channel)
  return { ...problem, ...context, ...commands, name, isUpdate, why: stripFullStop(fullTextOf(cause)) }
}

/** Joins the suggested actions into sentences, and omits each command that the peer would reject. */
function toAdvice(sentences: Sentences, { accepts }: AdviceContext): Advice {
  const offered = sentences.map(choices =>
    choices
      .flatMap<Choice>(each => (typeof each === 'string' ? { words: each } : each || []))
      .filter(({ remedy }) => remedy === undefined || accepts?.(remedy) !== false)
  )
  const next = offered
    .filter(choices => choices.length > 0)
    .map(choices =>
      choices.map(({ words }, i) => (i > 0 && i === choices.length - 1 ? `or ${words}` : words)).join(', ')
    )
    .map(words => `${words.charAt(0).toUpperCase()}${words.slice(1)}.`)
    .join(' ')
  // The authors' advice appears in error messages of the command line, which contain no backticks.
  return {
    next: accepts ? next : next.replaceAll('`', ''),
    remedies: offered.flat().flatMap(each => each.remedy ?? [])
  }
}

// The commands that advice can suggest. Each command's text and its `Remedy` record are built together, so that they always agree.

/** An action on a version that an operator requests through the control API. */
export type OperatorCommandKind = 'approve' | 'goNow' | 'hold' | 'resume' | 'rollBack'

/** A command that can solve a problem. */
export interface Remedy {
  readonly command: string
  /** The corresponding action of the control API. Set only if the command is for the peer's operator. */
  readonly order?: OperatorCommandKind | undefined
  readonly version?: number | undefined
  /**
   * The values for the options `--supersedes`, `--reads` and `--from` of `instar release`. If the release supersedes the version that
   * `--from` names, `--from` also needs a module: `--from <version>=<module>`.
   */
  readonly supersedes?: number | undefined
  readonly reads?: number | undefined
  readonly from?: number | undefined
}

/** One suggested action: a clause of the advice text, and the command that this clause mentions. */
interface Choice {
  readonly words: string
  readonly remedy?: Remedy
}

/** Builds the suggestion to run an `instar` command. The command replaces the placeholder `%` in the text. */
function suggestCommand(words: string, command: string, fields?: Omit<Remedy, 'command'>): Required<Choice> {
  return { words: words.replace('%', `\`instar ${command}\``), remedy: { command: `instar ${command}`, ...fields } }
}

/**
 * Returns one function for each command that advice can suggest for this version.
 * @param channel the value of `--channel`, if the network has channels
 */
function createCommandSuggestions(log: VersionLog, version: number, channel: string | undefined) {
  const isUpdate = findInstarUpdate(log, version) !== undefined
  const option = channel === undefined ? '' : ` --channel ${channel}`
  const release = isUpdate ? 'release --instar <archive>' : `release${option}`
  const { reverts, classes = [] } = log[version - 1]?.descriptor ?? {}
  return {
    approve: (words: string, which = version) =>
      suggestCommand(words, `peer approve ${which}`, { order: 'approve', version: which }),
    goNow: (words: string) => suggestCommand(words, `peer approve ${version} --now`, { order: 'goNow', version }),
    retry: (words: string) => suggestCommand(words, `resume --local ${version}`, { order: 'resume', version }),
    hold: (words: string) => suggestCommand(words, `halt --local ${version}`, { order: 'hold', version }),
    rollBack: (words: string) => suggestCommand(words, `halt --local ${version}`, { order: 'rollBack', version }),
    resume: (words = 'go on with %') => suggestCommand(words, `resume ${version}`, { version }),
    repair: (words = 'release a repair') => suggestCommand(isUpdate ? 'release another update' : words, release),
    /**
     * Suggests a release with `--supersedes`. If the bad version is only waiting and has not failed, a release without that option would be
     * queued behind it. In `words`, the placeholder `%` stands for the options only, and not for the whole command.
     */
    supersede(words = 'release a repair with %', more: Pick<Remedy, 'supersedes' | 'reads' | 'from'> = {}) {
      if (isUpdate) return suggestCommand('release another update', release)
      const fields = omitUndefined({ supersedes: version, ...more })
      const options = Object.entries(fields)
        .map(([name, value]) => `--${name} ${value}${name === 'from' ? '=<module>' : ''}`)
        .join(' ')
      return suggestCommand(words.replace('%', `\`${options}\``), `${release} ${options}`, fields)
    },
    /**
     * Suggests `instar revert`. If the version is itself a revert, it cannot be reverted again. In that case, suggests repeating the revert
     * with the other value of `--on` (`snapshot` or `current`).
     */
    revert(words = 'run %') {
      if (reverts === undefined) return !isUpdate && version > 1 && suggestCommand(words, `revert${option}`)
      const other = reverts === 'snapshot' ? 'current' : 'snapshot'
      return classes.some(isRevertibleToSnapshot) && suggestCommand('try %', `revert${option} --on ${other}`)
    }
  }
}
