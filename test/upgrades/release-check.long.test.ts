import { once } from 'node:events'
import { readFile, writeFile } from 'node:fs/promises'
import { createServer, type AddressInfo } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'

const notes = `import { command, defineClass, defineContract, query } from '@instar/simulator-runtime'
  import * as z from 'zod'
  export const contract = defineContract('Notes', {
    put: command(z.tuple([z.string(), z.string()]), z.void()),
    get: query(z.tuple([z.string()]), z.string().nullable())
  })
  export class Notes {
    constructor(ctx) { this.ctx = ctx }
    get notes() { return this.ctx.state.sublevel('notes') }
    put(id, text) { return this.notes.put(id, text) }
    async get(id) { return (await this.notes.get(id)) ?? null }
  }
  export default defineClass(contract, Notes, { assets: './public', headers: true })`

const patch = (code: string, options = "assets: './public', headers: true") =>
  `import { defineClass } from '@instar/simulator-runtime'
  import { contract, Notes } from './notes.ts'
  export default defineClass(contract, class extends Notes { ${code} }, { ${options} })`

async function startAuthor(files: Record<string, string>) {
  const author = await AuthorWorkspace.with({
    'notes.ts': notes,
    'public/index.html': '<title>Notes</title>',
    ...files
  })
  author.checksReleases = true
  const [peer] = await author.start('--class notes.ts', 1, '--http-public')
  return { author, peer }
}

test('a patch that loses data is refused, unless the author skips the check, which the signers see', async () => {
  const { author } = await startAuthor({
    'shouts.ts': patch("async get(id) { return (await super.get(id))?.concat('!') ?? null }"),
    'moves.ts': patch("get notes() { return this.ctx.state.sublevel('moved') }")
  })
  const plan = await author.succeed(`release shouts.ts ${quickReleaseOptions}`)
  expect(plan).toMatch(/! Results differ from version 1\. For example, .*get\(.*\) returns ".*!" instead of/)
  expect(plan).toMatch(/^Checked: no lost data and no new crash in \d+ histories/m)

  const refusal = await author.fail(1, `release moves.ts ${quickReleaseOptions}`)
  expect(refusal).toMatch(
    /against version 2, so nothing was signed[^]*upgrade to 3\n +v[23]\.get\(.*\) = null[^]*--no-check/
  )
  await author.fail(1, 'upgrade build moves.ts --dry-run')

  const skipped = 'The author has skipped the check'
  expect(await author.succeed('upgrade build moves.ts --no-check --notes Faster')).toContain(skipped)
  expect(await readFile(author.path('upgrade/descriptor.json'), 'utf8')).toContain('"Faster\\n\\nChecked: no"')
  expect(await author.succeed('proposal show upgrade/proposal.json')).toContain(skipped)
  expect(await author.succeed('proposal sign upgrade/proposal.json --dry-run')).toContain(skipped)
  expect(await author.succeed('revert --dry-run')).not.toContain('Check')
})

test('the check sends no traffic, and stops a release for which it has no verdict', async () => {
  let connections = 0
  const server = createServer(socket => void (connections++, socket.destroy())).listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`
  const { author, peer } = await startAuthor({
    'fetches.ts': patch(`async put(id, text) { await fetch('http://${address}'); await super.put(id, text) }`),
    'exits.ts': patch('put() { process.exit(3) }')
  })
  expect(await author.succeed('release fetches.ts --dry-run')).toContain(
    `Not checked: the calls that failed because it tried to connect to ${address}`
  )
  expect(connections).toBe(0)

  const { peer: id } = await peer.status()
  const calls = `this.ctx.after('${id}', contract).put('sent', 'later'); await this.ctx.peer('${id}', contract).get('a')`
  await writeFile(
    author.path('calls.ts'),
    patch(`async put(id, text) { try { ${calls} } catch {} await super.put(id, text) }`)
  )
  expect(await author.succeed('release calls.ts --dry-run')).toContain('Checked: no lost data')
  expect(await author.succeed('call get sent')).toMatch(/^null/)

  expect(await author.fail(1, 'release exits.ts --dry-run')).toMatch(
    /has no verdict, so nothing was signed[^]*exit code 3, in put[^]*--no-check/
  )
  await author.succeed('release exits.ts --dry-run --no-check')
})

test('a longer check of the same two bundles replaces the short one, and a specification is used', async () => {
  const { author } = await startAuthor({
    'same.ts': patch(''),
    'other.ts': patch('unused() {}'),
    'secret.ts': patch("put(id, text) { if (id === 'sesame') throw new Error('opened'); return super.put(id, text) }"),
    'secret.specification.ts': `import { defineCalls } from '@instar/check'
      import { contract } from './notes.ts'
      export default defineCalls(contract, { arguments: { put: fc => fc.tuple(fc.constant('sesame'), fc.string()) } })`
  })
  await author.succeed('upgrade check other.ts same.ts --histories 17')
  expect(await author.succeed('upgrade build same.ts --dry-run')).toContain('Checked: no lost data')
  await author.succeed('upgrade check notes.ts same.ts --histories 17')
  expect(await author.succeed('upgrade build same.ts --dry-run')).toContain('Checked before: 17 histories')
  expect(await author.fail(1, 'upgrade build secret.ts --dry-run')).toContain('opened')
})

test('a patch drops the page only if it says so, and a revert need not say so', async () => {
  const { author, peer } = await startAuthor({
    'forgets.ts': patch('', 'headers: true'),
    'drops.ts': patch('', 'assets: false, headers: false, calls: [], onMembersChanged: false')
  })
  const getPage = async () => (await fetch(peer.httpUrl, { headers: { accept: 'text/html' } })).status
  expect(await author.fail(2, 'release forgets.ts --no-check')).toMatch(/assets: '.\/public'\n.* add assets: false/)
  expect(await getPage()).toBe(200)
  const released = await author.succeed(`release drops.ts --no-check ${quickReleaseOptions} --json`)
  expect(released).not.toContain('"uses"')
  expect(await getPage()).toBe(404)
  await author.succeed(`release notes.ts --no-check ${quickReleaseOptions}`)
  await author.succeed('revert --dry-run')
})
