import { stripFullStop, type UndecidedCheck } from '@instar/formats'
import type { Io } from '../io.js'

/** Without a terminal, a check prints its progress at most this often. */
const lineIntervalMs = 5000

/** Shows how far a check has got. */
export interface CheckProgress {
  readonly begin: () => void
  readonly show: (text: string) => void
  readonly showRetry: (first: UndecidedCheck) => void
  /** Removes the progress from a terminal. */
  readonly clear: () => void
}

/** Starts to show the progress of a check. A terminal gets one line that is redrawn. Any other output gets a new line every few seconds. */
export async function openCheckProgress(io: Io): Promise<CheckProgress> {
  const page = io.isJson ? undefined : await io.openPage?.()
  let printedMs = io.now()
  return {
    begin: () => (page === undefined ? io.line('Checking…') : page.draw('Checking…')),
    show(text) {
      page?.draw(text)
      if (page !== undefined || io.now() - printedMs < lineIntervalMs) return
      printedMs = io.now()
      io.line(text)
    },
    showRetry({ cause }) {
      page?.clear()
      io.line(`Checking again. The first attempt has no verdict, because ${stripFullStop(cause.split('\n')[0] ?? '')}.`)
    },
    clear: () => page?.clear()
  }
}
