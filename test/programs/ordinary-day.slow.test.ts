// What users of `docker compose` do every day: exec, logs, restart, and settings of their own.

import { execFileSync, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { startAsOrdinaryUser } from '../fixtures/ordinary-user.js'
import { Author, quickly } from '../fixtures/releases.js'
import { runs, serve, sh } from './shell-image.js'
import { after, at, authorOfStack, options, patience, startStack, writeStack } from './stacks.js'

/** Runs a line of the shell, which has the real `instar`. Its input stays open. */
function begin(author: Author, line: string) {
  const env = { PATH: `${join(import.meta.dirname, '../../bin')}:/usr/bin:/bin`, INSTAR_DATA: 'peer-1' }
  const child = spawn('sh', ['-c', `exec 2>&1; ${line}`], { cwd: author.path('.'), env })
  onTestFinished(() => void child.kill())
  let output = ''
  child.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()))
  const prints = (words: string) => expect.poll(() => output, patience).toContain(words)
  return { child, prints, ended: once(child, 'close').then(([code]) => `${output.trim()} [${String(code)}]`) }
}
const run = (author: Author, line: string) => begin(author, line).ended
const atTerminal = (line: string) => `script -qec "stty rows 31 cols 97; ${line}" /dev/null`

test('a command has the user, variables, input, terminal and exit code of its process', options, async () => {
  const { author } = await startStack({ web: { ports: ['80'] }, db: { user: 'app', environment: { WHO: 'db' } } })
  expect(await run(author, `instar exec db -- sh -c 'echo $WHO $(id -un; pwd; pidof httpd) {data} >&2; exit 7'`)).toBe(
    'db app /srv 1 {data} [7]'
  )
  writeFileSync(author.path('dump'), randomBytes(20_000_000))
  expect(await run(author, 'instar exec -- cat < dump | cmp - dump && instar exec web true < dump')).toBe(' [0]')
  expect(await run(author, atTerminal("instar exec db -- sh -c 'stty size; exit 3'"))).toMatch(/^31 97\s+\[3]/)
  expect(await run(author, 'instar exec dv -- true')).toMatch(/no process dv: choose from web, db.*\[2]/)
  expect(await run(author, `echo in | instar exec db -- sh -c 'cat /dev/stdin > /dev/stderr'`)).toBe('in [0]')
  const resizes = `instar exec -- sh -c 'echo begun; until stty size | grep 55; do sleep 0.1; done'`
  const resized = begin(author, atTerminal(`tty > terminal; ${resizes}`))
  await resized.prints('begun')
  await run(author, 'stty -F $(cat terminal) cols 55')
  expect(await resized.ended).toContain('31 55')

  const left = begin(author, `exec instar exec -- sh -c 'trap "touch /left" TERM; sleep 601 & echo begun; wait' < dump`)
  await left.prints('begun')
  left.child.kill()
  await expect.poll(() => run(author, `instar exec -- sh -c 'ls /left; pidof sleep'`), patience).toBe('/left [1]')
})

test('a command ends although a child stays, or a rehearsal has suspended it', options, async () => {
  const { author } = await startStack({ web: { ports: ['80'], user: 'app' } })
  expect(await run(author, `instar exec -- sh -c 'sleep 602 & echo left'`)).toBe('left [0]')
  const reads = `instar exec -- sh -c 'echo begun; read word'`
  const held = [reads, reads, reads, atTerminal(reads), atTerminal(reads)].map(line => begin(author, line))
  for (const each of held) await each.prints('begun')
  await author.succeed('release compose.yaml --yes --no-wait --schedule manual')
  await expect.poll(() => author.succeed('peer rehearse'), patience).toBeDefined()
  for (const each of held) each.child.stdin.write('end\n')
  for (const each of held) expect(await each.ended).toMatch(/\[0]$/)
})

test('a command sets up a service that has never started, with its database', options, async () => {
  const web = { ...after('cat /data/ready || exit 1'), ports: ['80'], volumes: ['./data:/data'], depends_on: ['db'] }
  const author = await authorOfStack({ web, db: { expose: [80] } })
  await author.succeed('network create --no-passphrase --program compose.yaml')
  const peer = author.network.addPeer('first')
  await startAsOrdinaryUser(peer, { words: ['--http', '0'] })
  await peer.until('fails', ({ problems }) => problems.join().includes('ended before'))
  expect(await run(author, atTerminal('instar exec -- stty size'))).toMatch(/^31 97\s+\[0]/)
  expect(await run(author, `instar exec -- sh -c "${at('db', 'echo tables')} > /data/ready"`)).toBe(' [0]')
  await peer.until('serves', ({ served }) => served !== undefined)
  expect(await sh(peer, 'cat /data/ready')).toBe('tables')
})

test('an upgrade waits for a command in a folder program, and a rollback or a deadline ends it', options, async () => {
  const author = await Author.with({ 'app/name': 'one' })
  const [peer] = await author.start('--program app --endpoint none -- sleep 600', 1)
  await peer.until('serves', ({ served }) => served !== undefined)
  const hold = async () => {
    const held = begin(
      author,
      `exec instar exec -- sh -c 'trap "echo resumed" CONT; cat name; until cat > {data}/note; do :; done'`
    )
    await held.prints('one')
    return held
  }
  expect(await run(author, atTerminal('instar exec -- stty size'))).toMatch(/^31 97\s+\[0]/)
  const first = await hold()
  expect(await author.fail(2, 'peer backup backup.tar')).toContain('instar exec')
  await author.succeed('release app --yes --stable 1h --no-wait')
  await expect.poll(() => author.succeed('status'), patience).toMatch(/command\s+of\s+`instar\s+exec`\s+runs/)
  await author.succeed('peer rehearse')
  first.child.stdin.end('typed')
  expect(await first.ended).toBe('oneresumed [0]')
  await runs(peer, 2)
  const second = await hold()
  await peer.control.rollBack(2)
  expect(await second.ended).toMatch(/ended the command, because it switches to version 1\. \[137]/)
  expect(await run(author, 'instar exec -- cat {data}/note')).toBe('typed [0]')
  const third = await hold()
  await author.succeed(`release app ${quickly} --supersedes 2 --deadline 1s --deadline-spread 0s`)
  expect(await third.ended).toContain('switches to version 3')
})

test('a restart or a value restarts only its processes, and the log shows their lines', options, async () => {
  const service = (name: string, environment: object) => ({
    ...after(`echo ${name} has $MODE $KEY $TZ $MORE | tee -a /data/starts`),
    environment,
    volumes: ['./data:/data']
  })
  const stack = (MODE: string) => ({
    web: { ...service('web', { MODE }), ports: ['80'] },
    db: service('db', { KEY: '${KEY:-none}' })
  })
  const { author, peer } = await startStack(stack('a'))
  const starts = () => sh(peer, 'cat /data/starts; : > /data/starts')
  const set = async (values: Record<string, string>) => [
    (await peer.control.changeConfig({ set: values })).unread,
    await starts()
  ]
  await starts()
  const following = begin(author, 'exec instar log db --follow')
  await following.prints(' db | db has none\n')
  await peer.control.restart('web')
  await expect.poll(starts, patience).toBe('web has a')
  expect([await author.succeed('restart db'), await starts()]).toEqual([
    expect.stringContaining('Restarted db'),
    'db has none'
  ])
  const since = new Date().toISOString()
  expect(await set({ KEY: 'k' })).toEqual([undefined, 'db has k'])
  await following.prints(' db | db has k\n')
  expect(await author.succeed(`log db --since ${since}`)).toMatch(/^[\d-]+ [\d:]+ db \| db has k\n$/)
  expect(await set({ 'env.web.MODE': 'own' })).toEqual([undefined, 'web has own'])
  expect(await set({ MORE: 'm' })).toEqual([['MORE'], 'db has k m\nweb has own m'])
  expect((await peer.status()).problems).toEqual([])

  writeStack(author, stack('b'))
  await author.succeed(`release compose.yaml ${quickly}`)
  expect((await peer.status()).warnings?.join()).toContain('Version 2 changes MODE of web, but your own value stays')
  await peer.stop()
  await startAsOrdinaryUser(peer, { words: ['--http', '0'], env: { TZ: 'Asia/Tokyo' } })
  await peer.until('serves', ({ served }) => served !== undefined)
  expect(await sh(peer, 'echo $MODE $TZ $(date +%z)')).toBe('own Asia/Tokyo +0900')
})

test(
  'mounts and kept volumes are the choice of the operator, which no rollback or restore undoes',
  options,
  async () => {
    const { author, peer } = await startStack({
      web: { ports: ['80'], volumes: ['./media:/media', './db:/db'], environment: ['WORD'] }
    })
    for (const name of ['out', 'elsewhere']) mkdirSync(author.path(name))
    writeFileSync(author.path('ca.pem'), 'ca\n')
    for (const path of ['.', 'peer-1/identity.key'])
      expect(await author.fail(2, `service mount add ${author.path(path)} /x`)).toContain('overlaps with')
    // The spelling of Instar 0.4.0 must keep working.
    await author.succeedAsOrdinaryUser(`service config --set mount.ca=${author.path('ca.pem')}:/etc/ca.pem`)
    await author.succeed(`service mount add ${author.path('out')} /out --process web --writable`)
    await peer.control.changeConfig({ set: { WORD: 'old' } })
    expect(await sh(peer, 'echo > /etc/ca.pem; cp /etc/ca.pem /out; echo old | tee /media/a > /db/a')).toContain(
      'Read-only'
    )
    expect(readFileSync(author.path('out/ca.pem'), 'utf8')).toBe('ca\n')
    symlinkSync('../elsewhere', author.path('out/inner'))
    symlinkSync('out/inner', author.path('link'))
    expect(await author.fail(2, `service mount add ${author.path('link')} /x`)).toContain(
      'which the service can change'
    )
    expect(await author.fail(2, `service mount add ${author.path('ca.pem')} /etc`)).toContain('/etc is a folder in web')
    await author.succeed('peer policy approve on')
    await author.succeedAsOrdinaryUser('peer backup backup.tar')
    await author.succeed('peer policy approve off')

    await author.succeed('release compose.yaml --yes --stable 1h --no-wait')
    await runs(peer, 2)
    await author.fail(4, 'service volume keep media', 'no')
    expect(await author.succeed('service volume keep media', 'yes')).toContain('OMIT')
    const look = () =>
      sh(peer, 'echo $WORD $(cat /media/a /db/a /out/ca.pem 2> /dev/null); echo new | tee /media/a > /db/a')
    await look()
    await peer.control.rollBack(2)
    await runs(peer, 1)
    expect(await look()).toBe('old new old ca')
    expect(await author.succeedAsOrdinaryUser('peer backup later.tar')).toContain('NOT the kept folder media')

    await peer.control.changeConfig({ set: { WORD: 'new' } })
    await peer.stop()
    await author.succeedAsOrdinaryUser('service mount remove /out --process web')
    mkdirSync(author.path('a disk/peer'), { recursive: true })
    execFileSync('mount', ['--bind', peer.dataDirectory, author.path('a disk/peer')])
    symlinkSync('a disk', author.path('disk'))
    await expect(author.succeedAsOrdinaryUser(`service mount add ${author.path('disk')} /x`))
      .rejects.toThrow(/overlaps with .*a disk\/peer/)
      .finally(() => execFileSync('umount', [author.path('a disk/peer')]))
    writeFileSync(author.path('elsewhere/a'), 'moved')
    await author.succeedAsOrdinaryUser(`service volume bind db ${author.path('elsewhere')}`)
    await expect(author.succeedAsOrdinaryUser('peer restore backup.tar')).rejects.toThrow('folder.db returns from')
    expect(await author.succeedAsOrdinaryUser('peer restore backup.tar --yes')).toMatch(
      /now: policy.approve, kept.media, mount.web.out\.\n.*data: WORD, folder.db\./
    )
    await author.succeedAsOrdinaryUser('service volume unkeep media')
    await serve(peer)
    expect(await look()).toBe('old new old')
  }
)

test('a renamed volume needs an answer, and the operator who approves sees the warning', options, async () => {
  const { author, peer } = await startStack({ web: { ports: ['80'], volumes: ['./files:/files'] } })
  await sh(peer, 'touch /files/a')
  const stack = { front: { ports: ['80'], volumes: ['uploads:/moved'] }, worker: { volumes: ['uploads:/in'] } }
  writeStack(author, stack, { volumes: { uploads: { name: 'files' } } })
  expect(await author.succeed(`release compose.yaml ${quickly}`)).not.toContain('EMPTY')
  expect(await sh(peer, 'ls /moved')).toBe('a')
  writeStack(author, stack, { volumes: { uploads: {} } })
  expect(await author.fail(2, `release compose.yaml ${quickly}`)).toMatch(
    /drops the volume files.*name: files.*--had uploads=none/s
  )
  await author.succeed(`release compose.yaml ${quickly} --had uploads=none --schedule manual --no-wait`)
  await peer.until('asks', ({ versions }) => versions.at(-1)?.approval !== undefined)
  expect(await author.succeed('peer approve 3')).toMatch(/WARNING .*no longer sees.*: files.\n.*start EMPTY.*: uploads/)
  await peer.until('commits', ({ floor }) => floor === 3)
  await author.succeed(`revert --on current ${quickly} --schedule eager`)
  expect(await sh(peer, 'ls /moved')).toBe('a')
})
