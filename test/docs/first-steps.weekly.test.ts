// These tests follow a new user's first steps in an empty folder, using a real shell and the machine's Node and npm. npm installs
// third-party packages from its cache or registry. The `@instar/…` scope points to a local server, which must receive no requests.
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { reserveFreePort } from '../fixtures/free-port.js'
import { extractShownCommands, type Terminal } from '../fixtures/terminal.js'
import { node20Command, openTerminal, repositoryRoot } from './first-steps.js'

const timeout = 900_000
const renameTitle = 'sed -i s/title/summary/ src/app.ts src/app.test.ts'

test('the packed command installs alone, and the steps that `upgrade new` prints work', { timeout }, async () => {
  const { terminal, requests } = await openTerminal()
  await terminal.run('npm --prefix "$CLONE" run pack cli')
  await terminal.run('npm install --global --prefix "$PWD/tools" ./instar-cli-*.tgz')
  await terminal.run('test -s tools/lib/node_modules/@instar/cli/node_modules/@instar/dashboard/dist/bundled/main.js')
  await expect(terminal.run(`${node20Command} tools/bin/instar`)).rejects.toThrow('needs Node.js 26')
  await terminal.run(`export PATH="$PWD/tools/bin:$PATH"`)

  const printed = await terminal.run(`instar upgrade new "Ada's service"`)
  const steps: string[] = printed.match(/(?<=^ {2})\S.*/gm) ?? []
  const expected: Record<string, readonly string[]> = {
    'npm install && npm run check && npm test': ['… pass 1'],
    'instar dev src/app.ts': ['tasks-1  v1 …', '… Press Ctrl-C to stop.'],
    'instar peer start --listen /ip4/127.0.0.1/tcp/0': ['Press Ctrl-C to stop…'],
    'instar call list --at-version 1': ["[ { title: 'Try Instar', done: true } ]…"],
    'instar call list --at-version 2': ["[ { summary: 'Try Instar', done: true } ]…"]
  }
  expect(steps).toEqual(expect.arrayContaining(Object.keys(expected)))
  for (const step of steps) {
    if (step.includes('upgrade draft')) await terminal.run(renameTitle)
    await terminal.run(step, expected[step])
  }
  await terminal.run('instar peer stop')

  // A colleague with a clone installs the project from its lockfile, and gets the same bundle.
  await terminal.run('git clone . ../colleague && cd ../colleague && npm ci --ignore-scripts')
  await terminal.run('"$CLONE/bin/instar" upgrade draft && npm run check')
  await terminal.run('"$CLONE/bin/instar" proposal show ../Ada*/upgrade/proposal.json src/upgrade-from-v1.ts')
  expect(requests).toEqual([])
})

test('the example of the packed peer joins a network, upgrades, serves and stops', { timeout }, async () => {
  const { terminal, folder, requests } = await openTerminal()
  await terminal.run(`export PATH="$CLONE/bin:$PATH"`)
  await terminal.run('instar upgrade new tasks && cd tasks')
  await terminal.run('npm --prefix "$CLONE" run pack node && npm install ./instar-node-*.tgz')
  await terminal.run('git init && git add . && git commit -m Start')
  await terminal.run('instar network create --class src/app.ts --no-passphrase')
  await terminal.run('instar peer start --listen /ip4/127.0.0.1/tcp/0', ['Press Ctrl-C to stop…'])
  const example = /^```ts\n(.*?)^```/ms.exec(
    await readFile(join(repositoryRoot, 'packages/node/README.md'), 'utf8')
  )![1]!
  await writeFile(join(folder, 'tasks/embed.ts'), example.replace('ticket:', "listen: ['/ip4/127.0.0.1/tcp/0'], $&"))

  const ended = terminal.run('TICKET=$(instar invite) node embed.ts', ["[ { title: 'Embed a peer', done: true } ]"])
  await Promise.race([ended, terminal.run('until instar call list --data two | grep -q Embed; do sleep 1; done')])
  await terminal.run(`${renameTitle} && instar upgrade draft src/app.ts`)
  await terminal.run('instar release src/upgrade-from-v1.ts --probation 1s --stable 1s', [
    'Version 2 is committed at 2 of 2 live peers…'
  ])
  await terminal.run('instar call list --at-version 2 --data two', ["[ { summary: 'Embed a peer', done: true } ]…"])
  await Promise.all([terminal.run('instar peer stop --data two'), ended])
  expect(requests).toEqual([])
})

/** Releases a faulty patch of the chat service, under the calls of the example client. */
const withClient = `\`\`\`console
$ cp "$CLONE"/packages/examples/src/chat/service/*.ts .
$ rm -r .instar .instar-keys upgrade
$ instar network create --class rooms.ts --no-passphrase
$ instar peer start --listen /ip4/127.0.0.1/tcp/0
Press Ctrl-C to stop…
$ instar release threads.ts --probation 1s --stable 1s
$ instar service token create users --ticket --keys .instar-keys > ../users.ticket
$ instar release readable-links.ts --stable 1h --no-wait
$ mkdir ../users && cd ../users
$ echo '{ "type": "module" }' > package.json
$ npm --prefix "$CLONE" run pack client
$ npm install ./instar-client-*.tgz zod@4
$ cp "$CLONE"/packages/examples/src/chat/talk.ts .
$ until instar status --data ../board/.instar | grep -q '^runs *v3'; do sleep 1; done
$ node talk.ts ../users.ticket
ada: … failed, … acknowledged, 0 lost
ben: … failed, … acknowledged, 0 lost
cleo: … failed, … acknowledged, 0 lost
$ cd ../board
$ instar why
… threw in postToThread: URI malformed
$ instar call readThread lobby links
…(v2 at …)
\`\`\``

test(
  'the board tutorial works as written, and the packed client loses no message in a rollback',
  { timeout },
  async () => {
    const { terminal, folder, requests } = await openTerminal()
    await terminal.run('cd "$CLONE"')
    await follow(terminal, await readFile(join(repositoryRoot, 'docs/start/install.md'), 'utf8'))
    await terminal.run(`cd "${folder}"`)
    const tutorial = await readFile(join(repositoryRoot, 'docs/start/board.md'), 'utf8')
    const steps = tutorial.replaceAll(/:770\d/g, ':…').replaceAll(':8080', `:${await reserveFreePort()}`)
    for (const [i, part] of steps.split(/^```diff\n(.*?)^```/ms).entries())
      await (i % 2 === 0 ? follow(terminal, part) : applyShownEdit(join(folder, 'board'), part))
    await follow(terminal, withClient)

    const tooOld = 'Node.js 26 or newer; this is 20.'
    const call = (module: string, name: string) =>
      terminal.run(`${node20Command} -e "import('${module}').then(m => m.${name}({}))"`)
    await expect(terminal.run(`${node20Command} check-node.js`)).rejects.toThrow(tooOld)
    await expect(call('@instar/check', 'checkUpgrade')).rejects.toThrow(tooOld)
    await expect(call('@instar/simulator-runtime/testing', 'createTestObject')).rejects.toThrow(tooOld)
    await terminal.run('cd ../users')
    await expect(call('@instar/client', 'connect')).rejects.toThrow(tooOld)

    // Check that the packed client includes type declarations.
    await terminal.run(
      '../board/node_modules/.bin/tsc talk.ts --noEmit --strict --skipLibCheck --module nodenext --lib es2023 --types node --typeRoots ../board/node_modules/@types'
    )
    expect(requests).toEqual([])
  }
)

/** Edits a file as a `diff` block of a page shows. The block names the file, and then has one piece of its text. */
async function applyShownEdit(project: string, block: string): Promise<void> {
  const [header = '', ...lines] = block.trimEnd().split('\n')
  const path = join(project, header.slice('--- '.length))
  const without = (sign: string) => lines.flatMap(line => (line.startsWith(sign) ? [] : line.slice(1))).join('\n')
  const text = await readFile(path, 'utf8')
  expect(text).toContain(without('+'))
  await writeFile(path, text.replace(without('+'), without('-')))
}

async function follow(terminal: Terminal, page: string): Promise<void> {
  const commands = extractShownCommands(page)
  expect(commands).not.toEqual([])
  for (const { command, lines } of commands) await terminal.run(command, lines)
}
