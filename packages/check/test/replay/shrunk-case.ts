import { resolveGeneratedTestId } from '../../src/history-checker.js'
import { shrinkHistory } from '../../src/history/shrink.js'
import type { TestHistory } from '../../src/history/steps.js'
import { formatCheckedCall } from '../../src/reference/calls.js'
import {
  expectFinding,
  findReleaseFault,
  HistoryReplayer,
  isExpectedFinding,
  searchFailure,
  type PlantedMistake
} from './planted-mistake.js'
import { fromTestHistory, toTestHistory, type WrittenHistory, type WrittenStep } from './written-history.js'

/** Searches for a mistake, and returns a history that shows it with as few steps, probes and details as possible. */
export async function findShrunkCase(mistake: PlantedMistake): Promise<WrittenHistory> {
  const failure = await searchFailure(mistake)
  expectFinding(failure, mistake)
  const { kind, number } = resolveGeneratedTestId(failure!.path)
  const replayer = new HistoryReplayer(mistake)
  const { generator } = replayer
  const inMemory = kind === 'rehearsal' || undefined
  const generated = await (inMemory ? generator.generateShortHistory(number) : generator.generateHistory(number))
  // The checker runs some histories with a second member, and some without.
  for (const isAlone of [undefined, true]) {
    let shortest: TestHistory | undefined
    const fails = async (history: TestHistory) => {
      const { finding, ran } = await replayer.run(history, { inMemory, isAlone })
      return isExpectedFinding(finding, mistake) ? (shortest = ran) : undefined
    }
    const ran = await fails(generated)
    if (ran === undefined) continue
    // Each probe runs after every step, so keep only those that the transcript shows. The short check of a release may need others.
    const { release } = mistake
    const probes = ran.probes.filter(
      each => release !== undefined || failure!.transcript.includes(formatCheckedCall(each))
    )
    await shrinkHistory((await fails({ ...ran, probes })) ?? ran, { fails, isOver: () => false })
    return removeDetails({ inMemory, isAlone, ...fromTestHistory(shortest!) }, async written => {
      if (!isExpectedFinding((await replayer.run(toTestHistory(written), written)).finding, mistake)) return false
      return release?.test((await findReleaseFault(mistake, written))?.text ?? '') ?? true
    })
  }
  throw new Error(`The history ${failure!.path} does not fail again. Only a deterministic mistake has a shrunk case.`)
}

async function removeDetails(
  whole: WrittenHistory,
  fails: (written: WrittenHistory) => Promise<boolean>
): Promise<WrittenHistory> {
  let written = whole
  const attempt = async (change: Partial<WrittenHistory>) => {
    if (await fails({ ...written, ...change })) written = { ...written, ...change }
  }
  for (const probe of whole.probes) await attempt({ probes: written.probes.filter(each => each !== probe) })
  for (const detail of ['seed', 'at', 'caller'])
    await attempt({ steps: written.steps.map(step => withoutDetail(step, detail)) })
  for (const detail of ['start', 'zone', 'at']) await attempt({ [detail]: undefined })
  return written
}

function withoutDetail(step: WrittenStep, detail: string): WrittenStep {
  if (typeof step === 'string' || !('call' in step)) return step
  const { call, ...details } = { ...step, [detail]: undefined }
  return Object.values(details).every(each => each === undefined) ? call : { call, ...details }
}
