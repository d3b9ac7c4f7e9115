// A confined check that does what its request says. `attempts` has the script of each attempt.
import { readdirSync, writeFileSync } from 'node:fs'
import { InapplicableCheckError, noteProgress, serveConfinedCheck } from '@instar/sandbox/confinement'

await serveConfinedCheck(
  async ({ folder, attempts }, { report }) => {
    const { length } = readdirSync(folder)
    writeFileSync(`${folder}/${length}`, '')
    const [end, version, fault] = attempts[length] ?? attempts.at(-1)
    if (fault) report({ fault })
    noteProgress(version, 'put')
    if (end === 'loop') for (;;);
    if (end === 'wait') await new Promise(() => {})
    if (end === 'kill') process.kill(process.pid, 'SIGKILL')
    if (end === 'throw') throw new Error('planted')
    if (end === 'inapplicable') throw new InapplicableCheckError('it is a program')
    return {}
  },
  () => false
)
