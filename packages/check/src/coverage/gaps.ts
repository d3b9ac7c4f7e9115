/** A coverage gap: a case that no generated test exercised. The check can pass even if the code mishandles this case. */
export interface CheckGap {
  /**
   * - `neverUpgraded`: no generated test upgraded to the version
   * - `neverSucceeded`: no call of the method succeeded
   * - `neverChanged`: the command succeeded, but never changed the stored state
   * - `neverStored`: the name in `stored` of a derived upgrade matched no entry
   * - `alwaysRefused`: the method of a derived simulation object refused every call
   * - `ownFault`: some calls were skipped, because they make an earlier class break its contract even without an upgrade
   * - `sameAnswer`: the query always returned the same result
   * - `shortList`: the list never had more than one entry
   * - `onlyGrows`: commands added to this part of the state, and never removed anything
   * - `flow`: the method has several steps or calls another peer, and never succeeded in a test with several nodes
   * - `neverFinished`: a client action in a test with several nodes always failed, or `atRest` never ran because some queued call was
   *   always stuck
   * - `declaredLoss`: the upgrade names the method in `loses`, so its results were not compared
   * - `missesOldData`: the new query reads data that only the new class writes, so its result ignores the calls before the upgrade
   */
  readonly kind:
    | 'neverUpgraded'
    | 'neverSucceeded'
    | 'neverChanged'
    | 'neverStored'
    | 'alwaysRefused'
    | 'ownFault'
    | 'sameAnswer'
    | 'shortList'
    | 'onlyGrows'
    | 'flow'
    | 'neverFinished'
    | 'declaredLoss'
    | 'missesOldData'
  /** The version, method, list or part of the state, for example `v2.reply`. */
  readonly subject: string
  /** For `ownFault`, one of the skipped calls with its error. For `missesOldData`, the query with the data that it reads. */
  readonly example?: string
  /** For `missesOldData`, the data that the query reads. `isLog` is true if no upgrade could compute it from the old data. */
  readonly data?: { readonly name: string; readonly isLog: boolean }
}

/** The coverage that the generated tests have achieved. Contains only plain values, because workers send it as JSON. */
export interface GeneratedTestCoverage {
  /** Possible coverage gaps. Each one is reported unless some generated test covers it. */
  readonly open: readonly CheckGap[]
  /** The ids of the gaps that a generated test has covered; see {@link formatCoverageGapId}. */
  readonly closed: readonly string[]
}

export const emptyTestCoverage: GeneratedTestCoverage = { open: [], closed: [] }

export function formatCoverageGapId(kind: CheckGap['kind'], subject: string): string {
  return `${kind} ${subject}`
}

/** Adds up the coverage of generated tests. The result lists only the gaps that no test has covered. */
export function mergeCoverage(a: GeneratedTestCoverage, b: GeneratedTestCoverage): GeneratedTestCoverage {
  const closed = new Set([...a.closed, ...b.closed])
  const open = new Map([...b.open, ...a.open].map(gap => [formatCoverageGapId(gap.kind, gap.subject), gap]))
  const ids = [...open.keys()].filter(id => !closed.has(id)).sort()
  return { open: ids.flatMap(id => open.get(id) ?? []), closed: [...closed] }
}

const gapMessages: Readonly<Record<CheckGap['kind'], (subjects: string) => string>> = {
  neverUpgraded: versions => `No history upgraded to ${versions}. Run more histories.`,
  neverSucceeded: methods =>
    `These methods never succeeded: ${methods}. Use defineCalls in <module>.specification.ts to give opening calls, such as a login, or arguments.`,
  neverChanged: commands =>
    `These commands never changed the stored state: ${commands}. A class must keep its data in collections or ctx.state, not in fields. If it does, give the commands other arguments.`,
  neverStored: names => `These names in stored matched no entry: ${names}. Compare them with the keys of the class.`,
  alwaysRefused: methods => `These methods of simulation objects refused every call: ${methods}.`,
  ownFault: calls =>
    `Some calls were skipped, because an earlier class fails for them even without an upgrade: ${calls}.`,
  sameAnswer: queries => `These queries always returned the same result: ${queries}.`,
  shortList: lists => `These lists never had two entries, so their order was not checked: ${lists}.`,
  onlyGrows: parts =>
    `The state only grew in these places: ${parts}. If no command removes anything there, the disk will fill up.`,
  flow: flows => `These methods need a network: ${flows}. Call them in the actions of defineNetwork.`,
  neverFinished: parts => `These parts of the network's specification never ran to completion: ${parts}.`,
  missesOldData: queries =>
    `These new queries miss the records from before the upgrade: ${queries}. If that data is an index, declare the index in a collection, or fill it in a transform.`,
  declaredLoss: losses =>
    `The author has declared these losses, so the results of these methods were not compared: ${losses}.`
}

/** A short check of a large contract leaves hundreds of gaps. */
const subjectsMax = 30

/** Formats gaps for users, with one line for each kind. */
export function describeGaps(gaps: readonly CheckGap[]): readonly string[] {
  return Object.entries(gapMessages).flatMap(([kind, sentence]) => {
    const subjects = gaps.filter(gap => gap.kind === kind).map(gap => gap.example ?? gap.subject)
    const more = subjects.length > subjectsMax ? ` and ${subjects.length - subjectsMax} more` : ''
    return subjects.length === 0 ? [] : [sentence(subjects.slice(0, subjectsMax).join(', ') + more)]
  })
}
