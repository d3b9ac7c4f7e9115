// These tests follow a new user's first steps in an empty folder, using a real shell and the machine's Node and npm. npm installs
// third-party packages from its cache or registry. The `@instar/…` scope points to a local server, which must receive no requests.
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { commandsOf, type Terminal } from '../fixtures/terminal.js'
import { clone, oldNode, openTerminal } from './first-steps.js'

const timeout = 900_000

/** Tries the faulty patch again, under the calls of the example client. */
const withClient = `\`\`\`console
$ instar service token create users --ticket --keys .instar-keys > ../users.ticket
$ instar resume --local 3
$ mkdir ../users && cd ../users
$ echo '{ "type": "module" }' > package.json
$ npm --prefix "$CLONE" run pack client
$ npm install ./instar-client-*.tgz zod@4
$ cp "$CLONE"/packages/examples/src/chat/talk.ts .
$ until instar status --data ../chat/.instar | grep -q '^runs *v3'; do sleep 1; done
$ PATH="$CLONE/node_modules/.bin:$PATH" node talk.ts ../users.ticket
ada: … failed, … acknowledged, 0 lost
ben: … failed, … acknowledged, 0 lost
cleo: … failed, … acknowledged, 0 lost
$ cd ../chat
$ instar call readThread lobby links
…(v2 at …)
\`\`\``

test(
  'the chat tutorial works as written, and the packed client loses no message in a rollback',
  { timeout },
  async () => {
    const { terminal, folder, requests } = await openTerminal()
    await terminal.run('cd "$CLONE"')
    await follow(terminal, await readFile(join(clone, 'docs/start/install.md'), 'utf8'))
    await terminal.run(`cd "${folder}"`)
    const chat = await readFile(join(clone, 'docs/start/chat.md'), 'utf8')
    await follow(terminal, chat.replace('$ instar peer stop\n', ''))
    await follow(terminal, withClient)

    const node = await oldNode(terminal)
    const tooOld = 'Node.js 22.22.2 or newer; this is 20.'
    const call = (module: string, name: string) =>
      terminal.run(`${node} -e "import('${module}').then(m => m.${name}({}))"`)
    await expect(terminal.run(`${node} check-node.js`)).rejects.toThrow(tooOld)
    await expect(call('@instar/check', 'checkUpgrade')).rejects.toThrow(tooOld)
    await expect(call('@instar/simulator-runtime/testing', 'createTestObject')).rejects.toThrow(tooOld)
    await terminal.run('cd ../users')
    await expect(call('@instar/client', 'connect')).rejects.toThrow(tooOld)

    // Check that the packed client includes type declarations.
    await terminal.run(
      '../chat/node_modules/.bin/tsc talk.ts --noEmit --strict --skipLibCheck --module nodenext --lib es2023 --types node --typeRoots ../chat/node_modules/@types'
    )
    expect(requests).toEqual([])
  }
)

test('plain `npm pack` is refused, because its file would fetch Instar packages from the registry', async () => {
  const { terminal } = await openTerminal()
  await expect(terminal.run('npm pack "$CLONE/packages/client"')).rejects.toThrow('Run "npm run pack"')
})

async function follow(terminal: Terminal, page: string): Promise<void> {
  const commands = commandsOf(page)
  expect(commands).not.toEqual([])
  for (const { command, lines } of commands) await terminal.run(command, lines)
}
