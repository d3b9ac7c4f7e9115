import { pathToFileURL } from 'node:url'
import { describeFailure, lockDown, traceSources } from '@instar/simulator-runtime/confinement'
import { factsOf, type InspectReply } from './module-facts.js'

/** Imports a module and summarizes its default export. Runs in the child process that `inspectModule` starts. */
async function inspect(): Promise<InspectReply> {
  try {
    const module = (await import(url)) as { default?: unknown }
    const facts = factsOf(module.default)
    return { facts: attempts.length === 0 ? facts : { ...facts, attempts } }
  } catch (thrown) {
    return { flaw: flawOf(thrown) }
  }
}

function flawOf(thrown: unknown): string {
  const [place] = traceOf(thrown)?.stack ?? []
  const failure = describeFailure(thrown, attempts)
  return place === undefined || failure.includes('\n') ? failure : `${failure}, at ${place}`
}

const url = pathToFileURL(process.argv[2] ?? '').href
const traceOf = traceSources(each => each === url)
const attempts = lockDown()
process.on('uncaughtException', thrown => process.send?.({ flaw: flawOf(thrown) }, () => process.exit(1)))
// The process can start before the module is built.
await new Promise(resolve => process.once('message', resolve))
const reply = await inspect()
// Exit explicitly. The module may have started timers that would keep the process alive.
process.send?.(reply, () => process.exit(0))
