// These tests follow a new user's first steps in an empty folder, using a real shell and the machine's Node and npm. npm installs
// third-party packages from its cache or registry. The `@instar/…` scope points to a local server, which must receive no requests.
import { once } from 'node:events'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { intSetModule } from '../fixtures/modules.js'
import { Author, quickly } from '../fixtures/releases.js'
import { commandsOf, Terminal } from '../fixtures/terminal.js'

const clone = join(import.meta.dirname, '../..')
const timeout = 900_000

test('the chat tutorial works as written, with the packed library and the packed client', { timeout }, async () => {
  const { terminal, folder, requests } = await openTerminal()
  await terminal.run('cd "$CLONE"')
  await follow(terminal, await readFile(join(clone, 'docs/start/install.md'), 'utf8'))
  await terminal.run(`cd "${folder}"`)
  await follow(terminal, await readFile(join(clone, 'docs/start/chat.md'), 'utf8'))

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
})

test('the packed command installs alone, and the steps that `upgrade new` prints work', { timeout }, async () => {
  const { terminal, requests } = await openTerminal()
  await terminal.run('npm --prefix "$CLONE" run pack cli')
  await terminal.run('npm install --global --prefix "$PWD/tools" ./instar-cli-*.tgz')
  await terminal.run('test -s tools/lib/node_modules/@instar/cli/node_modules/@instar/dashboard/dist/bundled/main.js')
  await expect(terminal.run(`${await oldNode(terminal)} tools/bin/instar`)).rejects.toThrow('needs Node.js 22.22.2')
  await terminal.run(`export PATH="$PWD/tools/bin:${dirname(process.execPath)}:$PATH"`)

  const printed = await terminal.run(`instar upgrade new "Ada's service"`)
  const steps: string[] = printed.match(/(?<=^ {2})\S.*/gm) ?? []
  const expected: Record<string, readonly string[]> = {
    'npm test': ['… pass 1'],
    'instar dev counter.ts': ['counter-1  v1 …', '… Press Ctrl-C to stop.'],
    'instar peer start --listen /ip4/127.0.0.1/tcp/0': ['Press Ctrl-C to stop…'],
    'instar call history --at-version 2': ["[ { amount: 5, note: 'before version 2' } ]…"]
  }
  expect(steps).toEqual(expect.arrayContaining(Object.keys(expected)))
  for (const step of steps) await terminal.run(step, expected[step])
  await terminal.run('instar peer stop')

  // A colleague with a clone installs the project from its lockfile, and gets the same bundle.
  await terminal.run('npm ci --ignore-scripts')
  await terminal.run('"$CLONE/bin/instar" proposal show upgrade/proposal.json counter-with-history.ts')
  expect(requests).toEqual([])
})

test('the example of the packed peer joins a network, upgrades, answers and stops', { timeout }, async () => {
  const { terminal, folder, requests } = await openTerminal()
  await terminal.run('npm --prefix "$CLONE" run pack node')
  await terminal.run(`echo '{ "type": "module" }' > package.json && npm install ./instar-node-*.tgz`)
  const author = await Author.with({})
  const [first] = await author.start(`--class ${intSetModule(1)}`, 1)
  const { ticket } = JSON.parse(await author.succeed('ticket --keys keys --json')) as { ticket: string }
  const example = /^```ts\n([^`]*)/m.exec(await readFile(join(clone, 'packages/node/README.md'), 'utf8'))![1]!
  const options = `'${ticket}', listen: ['/ip4/127.0.0.1/tcp/0']`
  await writeFile(join(folder, 'main.ts'), example.replace("'instar1…'", options))

  const ended = terminal.run(`${process.execPath} main.ts`)
  await Promise.race([ended, first.until('sees the peer serve', ({ peers }) => peers[0]?.served !== undefined)])
  expect(await author.succeed(`release ${intSetModule(2)} --schedule eager ${quickly}`)).toContain(
    'at 2 of 2 live peers'
  )
  const data = `--data ${join(folder, 'two')}`
  expect(await author.succeed(`call contains 7 --at-version 1 ${data}`)).toContain('false')
  await Promise.all([author.succeed(`peer stop ${data}`), ended])
  expect(requests).toEqual([])
})

test('plain `npm pack` is refused, because its file would fetch Instar packages from the registry', async () => {
  const { terminal } = await openTerminal()
  await expect(terminal.run('npm pack "$CLONE/packages/client"')).rejects.toThrow('Run "npm run pack"')
})

async function follow(terminal: Terminal, page: string): Promise<void> {
  const commands = commandsOf(page)
  expect(commands).not.toEqual([])
  for (const { command, lines } of commands) await terminal.run(command, lines)
}

/** Returns a command that starts Node 20. If the installed `node` is another release, the command makes it report version 20. */
async function oldNode(terminal: Terminal): Promise<string> {
  if ((await terminal.run('node --version')).startsWith('v20.')) return 'node'
  return `node --import "data:text/javascript,Object.defineProperty(process.versions,'node',{value:'20.0.0'});delete process.features.typescript"`
}

/** Opens a terminal in an empty folder. `requests` collects the requests of npm for `@instar/…` packages. */
async function openTerminal(): Promise<{ terminal: Terminal; folder: string; requests: readonly unknown[] }> {
  const requests: unknown[] = []
  const registry = createServer((request, response) => {
    requests.push(request.url)
    response.writeHead(404).end()
  })
  await once(registry.listen(0, '127.0.0.1'), 'listening')
  const address = `http://127.0.0.1:${(registry.address() as AddressInfo).port}/`
  const folder = await mkdtemp(join(tmpdir(), 'instar-first-'))
  const terminal = new Terminal(folder, {
    ...process.env,
    PATH: process.env['PATH']
      ?.split(delimiter)
      .filter(each => !each.includes('node_modules'))
      .join(delimiter),
    CLONE: clone,
    // The terminal kills `instar dev`, which then cannot delete its folder.
    TMPDIR: folder,
    'npm_config_@instar:registry': address,
    npm_config_prefer_offline: 'true',
    npm_config_audit: 'false',
    npm_config_update_notifier: 'false'
  })
  onTestFinished(async () => {
    await terminal.close()
    registry.close()
    await rm(folder, { recursive: true, force: true, maxRetries: 5 })
  })
  await terminal.run('npm config get @instar:registry', [address])
  return { terminal, folder, requests }
}
