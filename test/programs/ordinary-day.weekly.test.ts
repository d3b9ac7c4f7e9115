import { expect, test } from 'vitest'
import { startAsOrdinaryUser } from '../fixtures/ordinary-user.js'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'
import { sh, untilRunsVersion } from './shell-image.js'
import {
  createStackWorkspace,
  options,
  pollOptions,
  scriptAtService,
  serveAfterScript,
  startStack,
  withHealthCheck,
  writeStack
} from './stacks.js'
import { atTerminal, run, startShellCommand } from './ordinary-day.js'

test('a command ends although a child stays, or a rehearsal has suspended it', options, async () => {
  const { author } = await startStack({ web: { ports: ['80'], user: 'app' } })
  expect(await run(author, `instar exec -- sh -c 'sleep 602 & echo left'`)).toBe('left [0]')
  const reads = `instar exec -- sh -c 'echo begun; read word'`
  const held = [reads, reads, reads, atTerminal(reads), atTerminal(reads)].map(line => startShellCommand(author, line))
  for (const each of held) await each.prints('begun')
  await author.succeed('release compose.yaml --yes --no-wait --schedule manual')
  await expect.poll(() => author.succeed('peer rehearse'), pollOptions).toBeDefined()
  for (const each of held) each.child.stdin.write('end\n')
  for (const each of held) expect(await each.ended).toMatch(/\[0]$/)
})

test('a command sets up a service that has never started, with its database', options, async () => {
  const web = {
    ...serveAfterScript('cat /data/ready || exit 1'),
    ports: ['80'],
    volumes: ['./data:/data'],
    depends_on: ['db']
  }
  const author = await createStackWorkspace({ web, db: { expose: [80] } })
  await author.succeed('network create --no-passphrase --program compose.yaml')
  const peer = author.network.addPeer('first')
  await startAsOrdinaryUser(peer, { words: ['--http', '0'] })
  await peer.until('fails', ({ problems }) => problems.join().includes('ended before'))
  expect(await run(author, atTerminal('instar exec -- stty size'))).toMatch(/^31 97\s+\[0]/)
  expect(await run(author, `instar exec -- sh -c "${scriptAtService('db', 'echo tables')} > /data/ready"`)).toBe(' [0]')
  await peer.until('serves', ({ served }) => served !== undefined)
  expect(await sh(peer, 'cat /data/ready')).toBe('tables')
})

test('an upgrade waits for a command in a folder program, and a rollback or a deadline ends it', options, async () => {
  const author = await AuthorWorkspace.with({ 'app/name': 'one' })
  const [peer] = await author.start('--program app --endpoint none -- sleep 600', 1)
  await peer.until('serves', ({ served }) => served !== undefined)
  const hold = async () => {
    const held = startShellCommand(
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
  await expect.poll(() => author.succeed('status'), pollOptions).toMatch(/command\s+of\s+`instar\s+exec`\s+runs/)
  await author.succeed('peer rehearse')
  first.child.stdin.end('typed')
  expect(await first.ended).toBe('oneresumed [0]')
  await untilRunsVersion(peer, 2)
  const second = await hold()
  await peer.control.rollBack(2)
  expect(await second.ended).toMatch(/ended the command, because it switches to version 1\. \[137]/)
  expect(await run(author, 'instar exec -- cat {data}/note')).toBe('typed [0]')
  const third = await hold()
  await author.succeed(`release app ${quickReleaseOptions} --supersedes 2 --deadline 1s --deadline-spread 0s`)
  expect(await third.ended).toContain('switches to version 3')
})

test('a renamed volume needs an answer, and the operator who approves sees the warning', options, async () => {
  const { author, peer } = await startStack({ web: { ports: ['80'], volumes: ['./files:/files'] } })
  await sh(peer, 'touch /files/a')
  const stack = {
    front: { ...withHealthCheck, ports: ['80'], volumes: ['uploads:/moved'] },
    worker: { ...withHealthCheck, volumes: ['uploads:/in'] }
  }
  writeStack(author, stack, { volumes: { uploads: { name: 'files' } } })
  expect(await author.succeed(`release compose.yaml ${quickReleaseOptions}`)).not.toContain('EMPTY')
  expect(await sh(peer, 'ls /moved')).toBe('a')
  writeStack(author, stack, { volumes: { uploads: {} } })
  expect(await author.fail(2, `release compose.yaml ${quickReleaseOptions}`)).toMatch(
    /drops the volume files.*name: files.*--had uploads=none/s
  )
  await author.succeed(`release compose.yaml ${quickReleaseOptions} --had uploads=none --schedule manual --no-wait`)
  await peer.until('asks', ({ versions }) => versions.at(-1)?.approval !== undefined)
  expect(await author.succeed('peer approve 3')).toMatch(
    /WARNING .*no longer sees.*: files \(front:\/moved, worker:\/in\).\n.*start EMPTY.*: uploads/
  )
  await peer.until('commits', ({ floor }) => floor === 3)
  await author.succeed(`revert --on current ${quickReleaseOptions} --schedule eager`)
  expect(await sh(peer, 'ls /moved')).toBe('a')
})
