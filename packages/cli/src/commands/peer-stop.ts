import { durationWords, InstarError } from '@instar/core'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import type { Io } from '../io.js'
import { addPeerOptions, type PeerOptions } from '../options/common.js'
import { dataDirectoryOf } from '../options/data-directory.js'

const progressEveryMs = 5000

export function addPeerStop(peer: Command): void {
  const command = peer
    .command('stop')
    .summary('stop a running peer')
    .description(
      'Stops a running peer and waits until its process has ended. Calls in progress finish first. Afterwards you can copy its data directory, for example for a backup. At its next start, the peer continues with the same state.'
    )
    .examples('instar peer stop --data ./one && cp -a ./one ./backup')
    .run(async (io, options: PeerOptions) => {
      const startMs = io.now()
      const progress = setInterval(() => {
        io.line(`The peer is still stopping after ${durationWords(io.now() - startMs)}, because calls are running.`)
      }, progressEveryMs)
      try {
        await withPeer(options, io, client => client.stop())
      } catch (thrown) {
        throw thrown instanceof InstarError && thrown.code === 'Timeout' ? notEnded(options, io, thrown) : thrown
      } finally {
        clearInterval(progress)
      }
      io.result({ stopped: true }, () => 'The peer has stopped.')
    })
  addPeerOptions(command, '2m')
}

function notEnded(options: PeerOptions, io: Io, cause: InstarError): InstarError {
  const directory = dataDirectoryOf(options, io)
  return new InstarError(
    'Timeout',
    `The peer in ${directory} has not stopped within ${durationWords(options.timeout)}. It continues to stop: wait longer with --timeout, or kill its process, which loses no data.`,
    { detail: { directory }, cause }
  )
}
