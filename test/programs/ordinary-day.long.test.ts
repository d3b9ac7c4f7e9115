// What users of `docker compose` do every day: exec, logs, restart, and settings of their own.

import { execFileSync, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { expect, onTestFinished, test } from 'vitest'
import { startAsOrdinaryUser } from '../fixtures/ordinary-user.js'
import { quickReleaseOptions } from '../fixtures/releases.js'
import { sh, startServingPeer, untilRunsVersion } from './shell-image.js'
import { options, pollOptions, serveAfterScript, startStack, withHealthCheck, writeStack } from './stacks.js'
import { atTerminal, run, startShellCommand } from './ordinary-day.js'

test('a command has the user, variables, input, terminal and exit code of its process', options, async () => {
  const { author } = await startStack({ web: { ports: ['80'] }, db: { user: 'app', environment: { WHO: 'db' } } })
  expect(await run(author, `instar exec db -- sh -c 'echo $WHO $(id -un; pwd; pidof httpd) {data} >&2; exit 7'`)).toBe(
    'db app /srv 1 {data} [7]'
  )
  writeFileSync(author.path('dump'), randomBytes(20_000_000))
  expect(await run(author, 'instar exec -- cat < dump | cmp - dump && instar exec web true < dump')).toBe(' [0]')
  // crun can set the terminal's size a moment after the command has started. Until then, BusyBox's stty prints no size, but exits with 0.
  const printsSize = "instar exec db -- sh -c 'until stty size 2> /dev/null | grep 97; do sleep 0.1; done; exit 3'"
  expect(await run(author, atTerminal(printsSize))).toMatch(/^31 97\s+\[3]/)
  expect(await run(author, 'instar exec dv -- true')).toMatch(/no process dv: choose from web, db.*\[2]/)
  expect(await run(author, `echo in | instar exec db -- sh -c 'cat /dev/stdin > /dev/stderr'`)).toBe('in [0]')
  const resizes = `instar exec -- sh -c 'echo begun; until stty size | grep 55; do sleep 0.1; done'`
  const resized = startShellCommand(author, atTerminal(`tty > terminal; ${resizes}`))
  await resized.prints('begun')
  await run(author, 'stty -F $(cat terminal) cols 55')
  expect(await resized.ended).toContain('31 55')

  const left = startShellCommand(
    author,
    `exec instar exec -- sh -c 'trap "touch /left" TERM; sleep 601 & echo begun; wait' < dump`
  )
  await left.prints('begun')
  left.child.kill()
  await expect.poll(() => run(author, `instar exec -- sh -c 'ls /left; pidof sleep'`), pollOptions).toBe('/left [1]')
})

test('a restart or a value restarts only its processes, and the log shows their lines', options, async () => {
  const service = (name: string, environment: object) => ({
    ...serveAfterScript(`echo ${name} has $MODE $KEY $TZ $MORE | tee -a /data/starts`),
    environment,
    volumes: ['./data:/data']
  })
  const stack = (MODE: string) => ({
    web: { ...service('web', { MODE }), ...withHealthCheck, ports: ['80'] },
    db: service('db', { KEY: '${KEY:-none}' })
  })
  const { author, peer } = await startStack(stack('a'))
  const starts = () => sh(peer, 'cat /data/starts; : > /data/starts')
  const set = async (values: Record<string, string>) => [
    (await peer.control.changeConfig({ set: values })).unread,
    await starts()
  ]
  await starts()
  const following = startShellCommand(author, 'exec instar log db --follow')
  await following.prints(' db | db has none\n')
  await peer.control.restart('web')
  await expect.poll(starts, pollOptions).toBe('web has a')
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
  await author.succeed(`release compose.yaml ${quickReleaseOptions}`)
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
    for (const path of ['peer-1', 'peer-1/identity.key'])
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
    await untilRunsVersion(peer, 2)
    await author.fail(4, 'service volume keep media', 'no')
    expect(await author.succeed('service volume keep media', 'yes')).toContain('OMIT')
    const look = () =>
      sh(peer, 'echo $WORD $(cat /media/a /db/a /out/ca.pem 2> /dev/null); echo new | tee /media/a > /db/a')
    await look()
    await peer.control.rollBack(2)
    await untilRunsVersion(peer, 1)
    expect(await look()).toBe('old new old ca')
    expect(await author.succeedAsOrdinaryUser('peer backup later.tar')).toContain('NOT the kept folder media')

    await peer.control.changeConfig({ set: { WORD: 'new' } })
    await peer.stop()
    await author.succeedAsOrdinaryUser('service mount remove /out --process web')
    mkdirSync(author.path('a disk/peer'), { recursive: true })
    execFileSync('mount', ['--bind', peer.dataDirectory, author.path('a disk/peer')])
    // Like a backup tool in a container, this process keeps that mount. It must not block the restore.
    const holder = spawn('unshare', ['--mount', 'cat'])
    onTestFinished(() => void holder.kill())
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
    await startServingPeer(peer)
    expect(await look()).toBe('old new old')
  }
)
