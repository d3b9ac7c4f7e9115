import { once } from 'node:events'
import { messageOf } from '@instar/formats'
import {
  describeFailureOfConfinedCode,
  enableProgressRecord,
  isCausedByRefusal,
  lockDown,
  noteProgress
} from '@instar/sandbox/confinement'
import { isUnawaitedCallError } from '@instar/simulator-runtime/internal'
import { InProcessHistoryChecker, type HistoryChecker } from '../history-checker.js'
import { OpeningCallsError } from '../history/opening-calls.js'
import type { Specification } from '../specification.js'
import { prepareVersionsUnderTest, type VersionDefinitions, type VersionsUnderTest } from '../versions.js'
import { cacheKeyDerivations } from './key-derivations.js'
import type {
  CheckModuleUrls,
  CheckWorkerInit,
  CheckWorkerMessage,
  CheckWorkerReply,
  CheckWorkerRequest
} from './worker-history-checker.js'

/**
 * Restricts this process before it loads the modules of the author. {@link WorkerHistoryChecker} starts this file as the main module of the
 * process.
 */
const attempts = lockDown()
enableProgressRecord()
cacheKeyDerivations()

function send(reply: CheckWorkerReply, then = (): void => undefined): void {
  process.send?.({ reply, attempts } satisfies CheckWorkerMessage, then)
}

/** Loads the author's modules. Each distinct `instance` string loads separate copies, which share no variables. */
async function loadVersions(
  { versions, specifications }: CheckModuleUrls,
  instance: string
): Promise<VersionsUnderTest> {
  const defaults = (addresses: readonly string[]): Promise<unknown[]> =>
    Promise.all(
      addresses.map(async address => ((await import(`${address}?${instance}`)) as { default?: unknown }).default)
    )
  return prepareVersionsUnderTest(
    (await defaults(versions)) as unknown as VersionDefinitions,
    (await defaults(specifications)) as readonly Specification[]
  )
}

async function handleRequest(examiner: HistoryChecker, { what, unit }: CheckWorkerRequest): Promise<CheckWorkerReply> {
  noteProgress()
  try {
    return { answer: await examiner[what](unit) }
  } catch (error) {
    if (error instanceof OpeningCallsError) return { unusable: error.message }
    return { error: error instanceof Error ? (error.stack ?? error.message) : messageOf(error) }
  }
}

// The parent process has ended. Exit, because timers of the modules could keep this process alive.
process.once('disconnect', () => process.exit())
process.on('uncaughtException', thrown => {
  // A refused connection fails only its own call, even if the author's code does not await that call.
  if (isCausedByRefusal(thrown)) return
  send({ uncaught: describeFailureOfConfinedCode(thrown, attempts) }, () => process.exit(1))
})
// Ignore the failure of a call to another peer that the author's code has not awaited. A real host ignores it too.
process.on('unhandledRejection', reason => {
  if (!isUnawaitedCallError(reason)) throw reason
})
const [{ modules, seed, folder }] = (await once(process, 'message')) as [CheckWorkerInit]
try {
  const lineage = await loadVersions(modules, 'object')
  const reference = await loadVersions(modules, 'reference')
  let starts = 0
  const reload = (): Promise<VersionsUnderTest> => loadVersions(modules, `start-${++starts}`)
  const examiner = new InProcessHistoryChecker({ lineage, reference, reload, arguments: {}, seed, folder })
  process.on(
    'message',
    (request: CheckWorkerRequest) => void handleRequest(examiner, request).then(reply => send(reply))
  )
  send({ answer: await examiner.summarise() })
} catch (error) {
  send({ unusable: describeFailureOfConfinedCode(error, attempts) })
}
