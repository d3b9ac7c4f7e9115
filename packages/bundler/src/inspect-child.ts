import { pathToFileURL } from 'node:url'
import { describeFailure, lockDown } from '@instar/simulator-runtime/confinement'
import { factsOf, type InspectReply } from './module-facts.js'

/** Imports a module and summarizes its default export. Runs in the child process that `inspectModule` starts. */
async function inspect(path: string, attempts: readonly string[]): Promise<InspectReply> {
  try {
    const module = (await import(pathToFileURL(path).href)) as { default?: unknown }
    const facts = factsOf(module.default)
    return { facts: attempts.length === 0 ? facts : { ...facts, attempts } }
  } catch (thrown) {
    return { flaw: describeFailure(thrown, attempts) }
  }
}

const attempts = lockDown()
process.on('uncaughtException', thrown =>
  process.send?.({ flaw: describeFailure(thrown, attempts) }, () => process.exit(1))
)
const reply = await inspect(process.argv[2] ?? '', attempts)
// Exit explicitly. The module may have started timers that would keep the process alive.
process.send?.(reply, () => process.exit(0))
