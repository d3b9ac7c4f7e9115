// Runs the attacks as Instar runs an author's code, or without confinement, and prints the results.
import { fork } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { forkConfined } from '@instar/sandbox/confinement'

const [, , mode, ...args] = process.argv
const module = fileURLToPath(new URL('attacks.mjs', import.meta.url))
const onMessage = message => process.stdout.write(JSON.stringify(message))
if (mode === 'confined') {
  const { ended } = forkConfined({
    module,
    args: [...args, mode],
    package: fileURLToPath(new URL('../..', import.meta.url)),
    read: [],
    write: args[1],
    onMessage
  })
  process.stderr.write(await ended)
} else fork(module, [...args, mode]).on('message', onMessage)
