import { once } from 'node:events'
import { readdir } from 'node:fs/promises'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import type { SampledRead } from '@instar/driver'
import { dataFolderOf } from '@instar/driver/files'
import { expect, it, onTestFinished, vi } from 'vitest'
import { needs } from '../../../../test/fixtures/needs.js'
import { rehearse } from './rehearsed-writer.js'

it('R23: a rehearsed migration reaches no port of the machine', needs('bubblewrap'), async () => {
  const onConnection = vi.fn((socket: Socket) => void socket.end())
  const server = createServer(onConnection).listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const { result } = await rehearse(['{node}', '-e', `net.connect(${port}, '127.0.0.1').resume()`])
  expect(onConnection).not.toHaveBeenCalled()
  expect(JSON.stringify(result.ok ? result.report : result.error.message)).toContain('ECONNREFUSED')
})

it('R28: a rehearsal finds deleted uploads, which the live program keeps (R23)', needs('bubblewrap'), async () => {
  const upload = 'mkdir -p $0/uploads; test -e $1/log || touch $0/uploads/a $0/uploads/b $0/uploads/c; echo > $1/log'
  const program = { run: ['sh', '-c', `${upload}; exec sleep 600`, '{data}', '{media}'] }
  const counts = { declared: [] }
  const { result, paths } = await rehearse(['sh', '-c', 'rm $0/uploads/*', '{data}'], { program, counts })
  expect(result.ok && JSON.stringify(result.report.count?.findings)).toContain('data/uploads')
  expect(await readdir(join(dataFolderOf(paths.state), 'uploads'))).toHaveLength(3)
})

it(
  'repeats a failed migration on a fresh copy, if the old release has left work there',
  needs('bubblewrap'),
  async () => {
    // The old release runs on the copy only if there are files to count.
    const beginJob =
      'cd $0; mkdir -p uploads; touch uploads/a uploads/b uploads/c; [ -z "$INSTAR_REHEARSAL" ] || touch job; exec sleep 600'
    const isReady = 'test -e $0/uploads/c && test -z "$INSTAR_REHEARSAL" -o -e $0/job'
    const program = { run: ['sh', '-c', beginJob, '{data}'], ready: ['sh', '-c', isReady, '{data}'] }
    const { result } = await rehearse(['test', '!', '-e', '{data}/job'], { program, counts: { declared: [] } })
    expect(result.ok ? result.report.unrehearsed : result.error.message).toBeUndefined()
  }
)

it.for([0, 1])(
  'R23: no command prints replayed credentials if the migration exits with %i',
  needs('bubblewrap'),
  async code => {
    const server = `const log = process.argv[1] + '/log'
    fs.appendFileSync(log, 'started ')
    console.log(fs.readFileSync(log, 'utf8'))
    net.createServer(socket => socket.on('data', bytes => (fs.appendFileSync(log, bytes), console.log('' + bytes), socket.end()))).listen(process.argv[2])`
    const read: SampledRead = {
      route: 'GET /',
      revision: 1,
      hasSameCaller: () => true,
      withoutCredentials: () => undefined,
      listKeyHeaders: () => [],
      withoutCookies: () => read,
      follow: () => undefined,
      async send({ connect }) {
        await once((await connect('port')!).end('a-session').resume(), 'close')
        return { status: 200, contentType: '', body: Buffer.from('page') }
      }
    }
    const program = {
      run: ['{node}', '-e', server, '{data}', '{port}'],
      ready: 'port',
      endpoints: { port: { kind: 'tcp' as const } }
    }
    const { result, output } = await rehearse(['sh', '-c', `cat $0/log; exit ${code}`, '{data}'], {
      program,
      reads: [read]
    })
    // The failed migration has its output again on the fresh copy.
    const outcome = result.ok ? `${result.report.replay?.reads} read` : result.error.message
    expect(outcome).toContain(code === 0 ? '1 read' : 'exit code 1, started')
    expect(outcome + output).not.toContain('a-session')
  }
)
