import { once } from 'node:events'
import { describeFailureOfConfinedCode, isCausedByRefusal } from './forbidden-actions.js'
import { lockDown } from './lock-down.js'
import { enableProgressRecord, noteProgress, runAsVersion } from './progress.js'
import type { CheckMessage } from './run-check.js'

/** Thrown by a check that does not apply. The message is a clause that follows the word "because". */
export class InapplicableCheckError extends Error {}

/** What the process of a check gives to the check itself. */
export interface CheckSession<Report> {
  /** Imports the module of a version, and returns its default export. Each distinct URL loads a separate copy. */
  readonly importVersion: (version: number, url: string) => Promise<unknown>
  /** Sends the findings so far. A failure among them stands, even if the process then hangs or crashes. */
  readonly report: (interim: Report) => void
  /** The live list of the forbidden actions that the author's code has attempted. */
  readonly attempts: readonly string[]
}

/**
 * The main function of a process that `runConfinedCheck` has started. It locks the process down, runs the check, and exits.
 * @param isHarmless whether an unhandled rejection leaves the process running
 */
export async function serveConfinedCheck<Report>(
  check: (request: never, session: CheckSession<Report>) => Promise<Report>,
  isHarmless: (reason: unknown) => boolean
): Promise<void> {
  enableProgressRecord()
  const attempts = lockDown()
  const versions = new Map<string, number>()
  const send = (message: CheckMessage<Report>, then = (): void => undefined): void => void process.send?.(message, then)
  // Exit explicitly, because timers of the modules could keep this process alive.
  const end = (message: CheckMessage<Report>): void => send(message, () => process.exit())
  const fail = (thrown: unknown): void => {
    // The check may still be running. Nothing more may overwrite the record of whose code has failed.
    enableProgressRecord(false)
    end(
      thrown instanceof InapplicableCheckError
        ? { inapplicable: thrown.message }
        : { error: describeFailureOfConfinedCode(thrown, attempts) }
    )
  }
  // The listener also keeps the process alive while the author's code waits for a promise that never settles.
  process.once('disconnect', () => process.exit())
  process.on('uncaughtException', (thrown: unknown) => {
    // A refused connection fails only its own call, even if the author's code does not await that call.
    if (isCausedByRefusal(thrown)) return
    // A timer of one version can throw while another version runs, so only the stack shows whose code it is.
    const stack = thrown instanceof Error ? (thrown.stack ?? '') : ''
    noteProgress([...versions].find(([url]) => stack.includes(url))?.[1])
    fail(thrown)
  })
  process.on('unhandledRejection', reason => {
    if (!isHarmless(reason)) throw reason
  })
  const importVersion = (version: number, url: string): Promise<unknown> => {
    versions.set(url, version)
    return runAsVersion(version, async () => ((await import(url)) as { default?: unknown }).default)
  }
  const [request] = (await once(process, 'message')) as [never]
  const session = { importVersion, report: (interim: Report) => send({ interim }), attempts }
  await check(request, session).then(final => end({ final }), fail)
}
