// Finds a planted mistake with the parts of `checkUpgrade`. That function also confirms and shrinks each failure, which costs many times
// as much, and its time limits make the result depend on the machine.

import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, onTestFinished } from 'vitest'
import { createScratchFolder } from '../../src/check-upgrade.js'
import { createSampleCallSource, InProcessHistoryChecker, type GeneratedTest } from '../../src/history-checker.js'
import { checkConvertersInMemory } from '../../src/history/check-converters.js'
import { runInTimeZone } from '../../src/history/clock.js'
import { HistoryGenerator } from '../../src/history/generate.js'
import { formatHistoryTranscript, type HistoryResult } from '../../src/history/result.js'
import { checkSpecificationInMemory, runHistory } from '../../src/history/run-history.js'
import type { TestHistory } from '../../src/history/steps.js'
import type { CheckFailure, CheckUpgradeInit, FlawKind } from '../../src/index.js'
import { withRemedy } from '../../src/remedies.js'
import { prepareVersionsUnderTest, withoutSecondMember, type VersionsUnderTest } from '../../src/versions.js'
import { judgeRelease, replayRelease, type Loadable } from '../release/verdict.js'
import type { WrittenHistory } from './written-history.js'

export type Checked = Pick<CheckUpgradeInit, 'versions' | 'specifications'>

/** An upgrade with a mistake, and the finding that the check must report. */
export interface PlantedMistake extends Checked {
  /** List several kinds if any of them may be found first. */
  readonly kind?: FlawKind | readonly FlawKind[]
  /** Matches the finding's text and remedy, with a line break between them. */
  readonly message?: RegExp
  readonly transcript?: RegExp
  /** Matches the text of the short check, if that check stops the release. */
  readonly release?: RegExp
  /** The search must find the mistake with this seed, and within this many histories. Defaults: 1, and the 400 of `checkUpgrade`. */
  readonly seed?: number
  readonly histories?: number
}

type Finding = Omit<CheckFailure, 'seed' | 'path'>

/** Whether a finding is the one that a mistake must cause. */
export function isExpectedFinding(finding: Finding | undefined, mistake: PlantedMistake): boolean {
  if (finding === undefined) return false
  const { kind = finding.kind, message = /^/, transcript = /^/ } = mistake
  return (
    [kind].flat().includes(finding.kind) &&
    message.test(`${finding.text}\n${finding.remedy}`) &&
    transcript.test(finding.transcript)
  )
}

/** Fails the test unless a finding is the one that a mistake must cause. */
export function expectFinding(finding: Finding | undefined, mistake: PlantedMistake): void {
  const actual = finding === undefined ? 'no finding' : `${finding.transcript}\n${finding.remedy}`
  const expected = [mistake.kind, mistake.message, mistake.transcript].filter(Boolean).join(' ')
  expect(isExpectedFinding(finding, mistake), `Expected ${expected}, but got:\n${actual}\n`).toBe(true)
}

/** Runs the generated tests of `checkUpgrade` in their order, and returns the first failure. */
export async function searchFailure(mistake: PlantedMistake): Promise<CheckFailure | undefined> {
  const { seed = 1, histories = 400 } = mistake
  const checker = createChecker(mistake, seed)
  const list = (kind: GeneratedTest['kind'], length: number) =>
    Array.from({ length }, (_, number) => ({ kind, number }))
  const hasNetwork = prepare(mistake).network !== undefined
  const real = list('history', histories).map(({ number }): GeneratedTest =>
    hasNetwork && number % 4 !== 0
      ? { kind: 'network', number }
      : { kind: 'history', number: hasNetwork ? number / 4 : number }
  )
  for (const unit of [...list('rehearsal', Math.min(80, 2 * histories) / (hasNetwork ? 4 : 1)), ...real]) {
    const { failure } = await checker.examine(unit)
    if (failure !== undefined) return failure
  }
  return undefined
}

/** Returns the fault at which the short check of a release stops, in the given history or else in generated ones. */
export async function findReleaseFault({ versions }: PlantedMistake, history?: WrittenHistory) {
  const pair = versions as unknown as [Loadable, Loadable]
  return (await (history === undefined ? judgeRelease(...pair) : replayRelease(history, ...pair))).fault
}

/** Returns a checker that runs single generated tests, until the end of the current test. */
export function createChecker(checked: Checked, seed = 1): InProcessHistoryChecker {
  return new InProcessHistoryChecker({ lineage: prepare(checked), arguments: {}, seed, folder: createTestFolder() })
}

/** Runs given histories of an upgrade, until the end of the current test. */
export class HistoryReplayer {
  readonly generator: HistoryGenerator
  readonly #lineage: VersionsUnderTest
  readonly #directory = join(createTestFolder(), 'state')

  constructor(mistake: PlantedMistake) {
    this.#lineage = prepare(mistake)
    this.generator = new HistoryGenerator(this.#lineage, {}, mistake.seed ?? 1)
  }

  async run(
    history: TestHistory,
    { inMemory, isAlone }: Pick<WrittenHistory, 'inMemory' | 'isAlone'>
  ): Promise<HistoryResult & { readonly finding: Finding | undefined }> {
    const lineage = isAlone === true ? withoutSecondMember(this.#lineage) : this.#lineage
    const samples = createSampleCallSource(this.#lineage, this.generator)
    const run = { lineage, history, pools: this.generator.pools, samples, showsStates: false }
    const result = await runInTimeZone(history.zone, async () => {
      if (inMemory !== true) return runHistory({ ...run, reference: lineage, directory: this.#directory })
      const converted = await checkConvertersInMemory(lineage, history, run.pools)
      return converted.flaw !== undefined || lineage.specifications.size === 0
        ? converted
        : checkSpecificationInMemory(run)
    })
    const finding = result.flaw && { ...withRemedy(result.flaw), transcript: formatHistoryTranscript(result) }
    return { ...result, finding }
  }
}

function prepare({ versions, specifications = [] }: Checked): VersionsUnderTest {
  return prepareVersionsUnderTest(...([versions, specifications] as Parameters<typeof prepareVersionsUnderTest>))
}

function createTestFolder(): string {
  const folder = createScratchFolder()
  onTestFinished(() => rm(folder, { recursive: true, force: true }))
  return folder
}
