import { once } from 'node:events'
import { messageOf } from '@instar/core'
import { describeFailure, lockDown } from '@instar/simulator-runtime/confinement'
import { isErrorOfIgnoredCall } from '@instar/simulator-runtime/internal'
import { LocalExaminer, type Examiner } from '../examiner.js'
import { OpeningFailed } from '../history/opening.js'
import type { Specification } from '../specification.js'
import { lineageOf, type Lineage, type Versions } from '../versions.js'
import type { FromWorker, Modules, Reply, Request, WorkerData } from './worker-examiner.js'

/**
 * Restricts this process before it loads the modules of the author. {@link WorkerExaminer} starts this file as the main module of the
 * process.
 */
const attempts = lockDown()

function send(reply: Reply, then = (): void => undefined): void {
  process.send?.({ reply, attempts } satisfies FromWorker, then)
}

/** Loads the author's modules. Each distinct `instance` string loads separate copies, which share no variables. */
async function load({ versions, specifications }: Modules, instance: string): Promise<Lineage> {
  const defaults = (addresses: readonly string[]): Promise<unknown[]> =>
    Promise.all(
      addresses.map(async address => ((await import(`${address}?${instance}`)) as { default?: unknown }).default)
    )
  return lineageOf(
    (await defaults(versions)) as unknown as Versions,
    (await defaults(specifications)) as readonly Specification[]
  )
}

async function answer(examiner: Examiner, { what, unit }: Request): Promise<Reply> {
  try {
    return { answer: await examiner[what](unit) }
  } catch (error) {
    if (error instanceof OpeningFailed) return { unusable: error.message }
    return { error: error instanceof Error ? (error.stack ?? error.message) : messageOf(error) }
  }
}

// The parent process has ended. Exit, because timers of the modules could keep this process alive.
process.once('disconnect', () => process.exit())
process.once('uncaughtException', thrown => {
  send({ uncaught: describeFailure(thrown, attempts) }, () => process.exit(1))
})
// Ignore the failure of a call to another peer that the author's code has not awaited. A real host ignores it too.
process.on('unhandledRejection', reason => {
  if (!isErrorOfIgnoredCall(reason)) throw reason
})
const [{ modules, seed, folder }] = (await once(process, 'message')) as [WorkerData]
try {
  const lineage = await load(modules, 'object')
  const reference = await load(modules, 'reference')
  let starts = 0
  const reload = (): Promise<Lineage> => load(modules, `start-${++starts}`)
  const examiner = new LocalExaminer({ lineage, reference, reload, arguments: {}, seed, folder })
  process.on('message', (request: Request) => void answer(examiner, request).then(reply => send(reply)))
  send({ answer: { unspecified: lineage.unspecified, hasNetwork: lineage.network !== undefined } })
} catch (error) {
  send({ unusable: describeFailure(error, attempts) })
}
