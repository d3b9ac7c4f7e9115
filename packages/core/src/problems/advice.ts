// The table of all reasons for which a version does not advance at a peer, with their words and their remedies (promise C).
// A new kind of wait needs a row here, and a condition in `problems.ts`.

import { grantsOf } from '../descriptor/container.js'
import { comparePhases, phaseWords, type Phase } from '../phase.js'
import { wholeWords, type Words } from '../reason.js'
import { namePeers } from '../state/gate.js'
import { updateAt, type VersionLog } from '../version-log/version-log.js'
import { shortPeer, toClause } from '../words.js'
import { defined } from '../primitives/defined.js'
import { isRevertibleToSnapshot } from '../version-log/layout.js'

/** The kind of a problem. Peers announce the kinds of `waits` in the field `needs`, so those names must stay. */
export type ProblemCode = keyof typeof table

/** Why a version does not advance at a peer. */
export interface Problem extends Details {
  readonly code: ProblemCode
}

interface Details {
  readonly version: number
  /** Set while the peer's own retries may still end the problem. No person is needed until then. */
  readonly endsByItself?: boolean
  /** The evidence. Without it, the status has no sentence for the problem, because another one has the details. */
  readonly cause?: Words | undefined
  readonly phase?: Phase
  /** The other peers at which the cause lies. */
  readonly peers?: Parameters<typeof namePeers>[0]
  /** The deadline, in ISO form. */
  readonly at?: string
}

/** What advice must know about the peer that has the problem. */
export interface Setting {
  readonly log: VersionLog
  readonly running: number
  readonly channel?: string | undefined
  /** Set if the authors have stopped the version. */
  readonly stop?: 'halted' | 'reverted' | undefined
  /** Whether the peer would accept a command. Only the peer itself knows that, so advice without this is for the authors. */
  readonly accepts?: (remedy: Remedy) => boolean
}

type Case = Details & Setting & ReturnType<typeof commandsOn> & { name: string; isUpdate: boolean; why: string }
/** Sentences, each with its alternatives. */
type Sentences = ReadonlyArray<ReadonlyArray<Choice | string | false>>

interface Row {
  /** The sentence in the status, without a full stop. The default is "Version 2 waits here: …". */
  readonly says?: (it: Case) => string
  readonly remedy: (it: Case) => Sentences
  /** The remedy that `instar release` names, if it differs. */
  readonly forAuthors?: (it: Case) => Sentences
  /** Set if the cause lies at the peer's machine. Other peers then pass it over and report it, and no approval hurries it. */
  readonly blocks?: true
  /** What the dashboard's buttons for the remedies do. */
  readonly effects?: { readonly approve?: string; readonly resume?: string }
}

const isBlocked = (it: Case) => `${it.name} is blocked at this peer: ${it.why}`
const saysInconclusive = (it: Case) => `${it.name} is inconclusive: ${it.why}`
const keepsCrashing = (it: Case) => `${it.name} is ${phaseWords(it.phase ?? 'committed')}, and ${it.why}`
const isNotRolledBack = (it: Case) => `${it.name} cannot be rolled back here: ${it.why}`
const hasFailedAt = (it: Case) =>
  `${it.name} has failed at ${namePeers(it.peers ?? [])}: ${it.why}. \`instar why\` there shows the whole error`
const fix = (it: Case) => [it.repair('release a fix with %'), it.revert('take the version back with %')]
const decide = (it: Case) => [
  it.approve('% keeps it'),
  it.rollBack('% rolls it back'),
  it.repair('a repair replaces it')
]
const keeps = { approve: 'This peer keeps the version, and turns off the health checks of its trial.' }

function listRequests({ log, version }: Case, words: string): Choice | false {
  const classes = log[version - 1]?.descriptor.classes ?? []
  return classes.some(each => grantsOf(each.program).length > 0) && run(words, 'service grant list')
}

function endPause(it: Case, repair: Choice): Sentences {
  if (it.stop === 'reverted') return [['the version is reverted, and the next release supersedes it']]
  return [[repair, it.revert(), it.resume()]]
}

const waits = {
  trust: { remedy: () => [[run('renew the trust documents with %', 'network renew')]] },
  failures: {
    remedy: it => [
      [it.supersede(), it.resume()],
      [it.phase !== 'trial' && it.approve('% lets this peer upgrade despite the pause')]
    ],
    forAuthors: it => [[it.supersede(), it.resume()]],
    effects: { approve: 'This peer upgrades, although the version has failed or is inconclusive at other peers.' }
  },
  documents: { says: isBlocked, remedy: () => [['connect the peer to a member that has the newest trust documents']] },
  contact: { remedy: it => [['connect the peer to another member', it.approve('run %')]] },
  lapsed: { remedy: it => [['admit the peer again', it.goNow('run %')]] },
  machine: {
    blocks: true,
    says: isBlocked,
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
    // The cause names the command with the missing value.
    remedy: it => [
      [run('the peer then continues by itself', 'service config --set <name>')],
      [listRequests(it, '% shows the requested grants')]
    ],
    forAuthors: it => [
      [
        run('set the values there with %', 'service config --set <name>'),
        listRequests(it, 'give the grants that % shows there')
      ]
    ]
  },
  download: {
    blocks: true,
    says: it => it.why,
    remedy: it => [[run(`if no peer has it, run % with the code of version ${it.version}`, 'peer add-bundle <path>')]]
  },
  // The cause names the version whose code is lost, which is not the version that waits.
  lostCode: {
    blocks: true,
    remedy: () => [[run('if no peer has that code, give it to the peer with %', 'peer add-bundle <path>')]]
  },
  rehearsal: {
    blocks: true,
    remedy: it => [
      ['remove the cause; the peer then tries again by itself'],
      [it.phase === 'waiting' && run('% at that peer retries immediately', 'peer rehearse')]
    ]
  },
  attempt: {
    says: it =>
      it.isUpdate ? isBlocked(it) : `The last attempt to upgrade to version ${it.version} failed: ${it.why}`,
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
  schedule: {
    remedy: it => [[it.supersede('choose another schedule and release a repair with %'), it.goNow('run %')]]
  },
  pause: {
    remedy: it => [[it.approve('allow the pause with %')]],
    effects: { approve: 'This peer upgrades, although that takes longer than callers can wait.' }
  },
  settled: { remedy: it => [['let the program finish its work', it.goNow('interrupt it with %')]] },
  window: { remedy: () => [[run('set other windows with %', 'peer policy windows')]] },
  group: {
    remedy: () => [
      ['bring the missing members of its group back', run('remove them from the group with %', 'member group')]
    ]
  },
  verdict: {
    remedy: it => [[it.approve('keep the version with %'), it.rollBack('roll it back with %')]],
    effects: keeps
  },
  /** A later release of Instar may announce a kind that this one does not know. */
  unknown: { remedy: () => [[run('run % for the remedy', 'status')]] }
} satisfies Record<string, Row>

const inconclusive = {
  caught: {
    says: saysInconclusive,
    remedy: it => [
      [
        it.repair('a repair replaces it'),
        it.approve('% accepts it at one peer'),
        it.resume('% accepts it at all peers')
      ]
    ],
    forAuthors: it => [
      ['that peer still runs the old release'],
      fix(it),
      [it.resume('to accept the difference at all peers, run %')]
    ],
    effects: { approve: 'This peer upgrades, although the replay has caught the version.' }
  },
  losesData: {
    says: saysInconclusive,
    remedy: it => [[it.repair('a repair replaces it'), it.approve('% accepts this loss at one peer')]],
    forAuthors: it => [
      ['that peer still runs the old release, with all its data'],
      fix(it),
      ['if the loss is intended, release the same code again with --drops <name>']
    ],
    effects: { approve: 'This peer upgrades, and loses that data.' }
  },
  inconclusiveRehearsal: {
    says: saysInconclusive,
    remedy: it => [
      [
        run(`remove the cause and run %${it.accepts ? '' : ' at that peer'}`, 'peer rehearse'),
        it.approve('run % if only the isolation is the cause')
      ]
    ],
    effects: { approve: 'This peer stops the service, although it may not start again.' }
  },
  inconclusiveTrial: {
    says: saysInconclusive,
    remedy: it => [decide(it)],
    forAuthors: it => [fix(it), [it.approve('if the version is sound, run % there')]],
    effects: keeps
  }
} satisfies Record<string, Row>

const table = {
  ...waits,
  ...inconclusive,

  // The version has failed at this peer. Other peers see each of these as `failed`.
  failed: {
    says: it =>
      `${it.name} ${it.isUpdate ? 'has failed here' : `does not work here (${phaseWords(it.phase ?? 'failed')})`}: ${it.why}`,
    remedy: it => [
      [it.stop ? 'its authors have stopped it, so wait for their next release' : it.retry('% tries it again')]
    ],
    forAuthors: it => [[...fix(it), it.isUpdate && it.resume()]],
    effects: { resume: 'This peer tries the version once more.' }
  },
  trialFailed: {
    says: it => `${it.name} is on trial here and failed: ${it.why}`,
    remedy: it => [decide(it)],
    effects: keeps
  },
  rollbackFailed: { says: isNotRolledBack, remedy: () => [] },
  rollbackGivenUp: {
    says: isNotRolledBack,
    remedy: it => [
      ['the peer has given up, and keeps running it'],
      [it.supersede('release a version with %'), it.retry('try again with %')]
    ],
    effects: { resume: 'This peer tries the rollback once more.' }
  },
  crashLoop: { says: keepsCrashing, remedy: it => [[it.repair(), it.revert()]] },
  firstVersionCrashes: {
    says: keepsCrashing,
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
        run(`stop serving version ${it.version} with %`, `peer retire ${it.version}`)
      ]
    ]
  },
  retiredAfterFailure: {
    says: it => `${it.name} is no longer served here, after a failure of its simulation object: ${it.why}`,
    remedy: it => [['upgrade its callers'], [run('% clears this problem', `peer retire ${it.version}`)]]
  },

  // The authors' documents keep the peer from the version.
  halted: {
    remedy: it =>
      it.stop === 'reverted'
        ? [['the next release supersedes it']]
        : [
            [it.resume('the halt lasts until %')],
            [!it.isUpdate && it.supersede('a release with % lets this peer skip the version')]
          ],
    forAuthors: it => [fix(it)]
  },
  blocksLater: {
    says: it => `It is blocked by version ${it.version}, which ${it.why}`,
    remedy: it => [[it.supersede('the authors can supersede both with %'), it.resume('try again with %')]]
  },
  notReverted: { remedy: it => [fix(it)] },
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

  // The cause lies at other peers.
  failedElsewhere: { says: hasFailedAt, remedy: it => endPause(it, it.repair()) },
  // After a plain release, the waiting peers would still pass through a version that has only a bad verdict.
  failsCallsElsewhere: { says: hasFailedAt, remedy: it => endPause(it, it.supersede()) },
  inconclusiveElsewhere: {
    says: it => `${it.name} is inconclusive at ${namePeers(it.peers ?? [])}, so later waves wait: ${it.why}`,
    remedy: it => endPause(it, it.repair())
  },
  blockedElsewhere: {
    says: it => `${it.name} waits at ${namePeers(it.peers ?? [])}: ${it.why}`,
    remedy: () => [[run('run % there', 'status')]]
  },
  stuckElsewhere: {
    says: it => `${it.name} waits here for ${namePeers(it.peers ?? [])}, where it makes no progress: ${it.why}`,
    remedy: () => [[run('run % there', 'why')]]
  },

  // The deadline is near, or has passed (R16).
  due: {
    says: it => `${it.name} is due here by ${it.at}, and needs your approval`,
    remedy: it => [[it.approve('% lets this peer upgrade')], ['the deadline does not replace your approval']]
  },
  deadlineNear: {
    says: it => `${it.name} still waits here, and its deadline is near. At ${it.at}, ${it.why}`,
    remedy: it => [[run('% shows what it waits for', 'why')], [it.hold('% keeps it waiting')]]
  },
  overdue: {
    says: it => `${it.name} has been overdue here since ${it.at}, and this peer is held back: ${it.why}`,
    remedy: () => []
  }
} satisfies Record<string, Row>

/** Whether a code names a kind of wait that peers announce. */
export function isWait(code: string): code is keyof typeof waits {
  return Object.hasOwn(waits, code)
}

/** Whether a code names a kind of inconclusive result. */
export function isInconclusiveCode(code: string): boolean {
  return Object.hasOwn(inconclusive, code)
}

/** Whether a code names a wait whose cause lies at the peer's machine. */
export function isBlocking(code: string): boolean {
  return isWait(code) && 'blocks' in waits[code]
}

/** Returns the row of a problem. */
export function kindOf({ code }: Problem): Row {
  return table[code]
}

/** What a person can do: as sentences, and as the commands that those name. */
export interface Advice {
  readonly next: string
  readonly remedies: Remedy[]
}

/** Puts a problem into words. `text` has the sentences for the peer's own status, and ends with `next`. */
export function adviceOn(problem: Problem, setting: Setting): Advice & { readonly text: string } {
  const { says, remedy, forAuthors = remedy } = kindOf(problem)
  const it = toCase(problem, setting)
  const advice = toAdvice((setting.accepts ? remedy : forAuthors)(it), setting)
  return { ...advice, text: `${says?.(it) ?? `${it.name} waits here: ${it.why}`}. ${advice.next}`.trimEnd() }
}

/** Advises the authors on a bad version that a plain release does not supersede. @param canSkip whether the peer skips it without that */
export function adviceOnSkip(problem: Problem, setting: Setting, canSkip: boolean): Advice {
  const it = toCase(problem, setting)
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
  // If the old version does not start either, the peer stays in an early phase, and keeps trying by itself.
  const isRetrying = comparePhases(problem.phase ?? 'failed', 'trial') < 0
  const goOn = isInconclusiveCode(problem.code)
    ? it.approve('if the version is sound, run % there')
    : problem.code === 'halted'
      ? it.resume('if the version is sound, run %')
      : !isRetrying && it.retry('to try it again, run % there')
  return toAdvice([[canSkip ? skip : supersede], [goOn]], setting)
}

/** Describes a problem that a peer has announced, in a sentence without a full stop. */
export function wordsThere({ code, version, cause = 'no cause is known' }: Problem, peer: string): string {
  const verb = isWait(code) ? 'waits' : isInconclusiveCode(code) ? 'is inconclusive' : 'failed'
  return `Version ${version} ${verb} at peer ${shortPeer(peer)}: ${toClause(wholeWords(cause))}`
}

function toCase(problem: Problem, setting: Setting): Case {
  const { version, cause = '' } = problem
  const isUpdate = updateAt(setting.log, version) !== undefined
  const name = isUpdate ? `The update of Instar in version ${version}` : `Version ${version}`
  const commands = commandsOn(setting.log, version, setting.channel)
  return { ...problem, ...setting, ...commands, name, isUpdate, why: toClause(wholeWords(cause)) }
}

/** Leaves out each command that the peer would refuse. */
function toAdvice(sentences: Sentences, { accepts }: Setting): Advice {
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
  // The errors of commands have no backticks.
  return {
    next: accepts ? next : next.replaceAll('`', ''),
    remedies: offered.flat().flatMap(each => each.remedy ?? [])
  }
}

// The commands that advice can name. Each one is built together with its words, so that a text and its record cannot differ.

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
interface Choice {
  readonly words: string
  readonly remedy?: Remedy
}

/** Returns the choice to run a command, which takes the place of `%` in the words. */
function run(words: string, command: string, fields?: Omit<Remedy, 'command'>): Required<Choice> {
  return { words: words.replace('%', `\`instar ${command}\``), remedy: { command: `instar ${command}`, ...fields } }
}

/** Returns the commands for a version. @param channel the value of `--channel`, if the network has channels */
function commandsOn(log: VersionLog, version: number, channel: string | undefined) {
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
