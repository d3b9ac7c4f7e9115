import { toOneLine } from './codec/printable.js'

/** Matches lines that follow an error but do not explain it: stack frames, the runtime's version, and messages such as "exiting". */
const noise = [
  /^\s+(at |File "|\.\.\. \d+ |\d+: |\/\S+:\d+)/,
  /^(Node\.js v\d|\(Use `node |npm (error|ERR!)|note: run with|goroutine \d|exit (status|code) \d)/i,
  /^[^\p{L}\p{N}]*$/u,
  /^([^:]{0,40}: )?(\W*(fatal |error|info)\W*)*(exiting|exited|aborting|aborted|terminated|shutting down|bye)\b[^:]{0,30}$/i
]

/** Matches the line in which Node.js, V8, Python, Go or Java reports an exception. */
const exception =
  /^((Uncaught )?[\w.$]*(Error|Exception)(:| \[|$)|FATAL ERROR:|panic:|fatal error:|Caused by:|Exception in thread )/

/** Matches an error in an ordinary log. Such an error may be old and harmless, so it is used only if it is among the last few lines. */
const loggedError = /\b([Ee]rror|[Ff]atal|emerg)[":\]]|\b(ERROR|FATAL|CRITICAL)\b/
const recentLines = 5
const charactersMax = 300

/** Returns the line of a failed process's output that best explains the failure, or an empty string if no line does. */
export function extractErrorLine(output: string): string {
  const all = output.split(/\r?\n/).map(line => line.slice(0, 2 * charactersMax))
  const lines = all.filter(line => !noise.some(pattern => pattern.test(line)))
  // Python ends a traceback with the exception, which can have any name.
  const traceback = lines.findLastIndex(line => line.startsWith('Traceback ('))
  const raised = traceback === -1 ? -1 : lines.findIndex((line, i) => i > traceback && /^\S/.test(line))
  const named = lines.findLast(
    (line, i) =>
      i === raised ||
      exception.test(line) ||
      (i >= lines.length - recentLines && /^\S/.test(line) && loggedError.test(line))
  )
  return toOneLine((named ?? lines.at(-1) ?? '').trim().slice(0, charactersMax))
}
