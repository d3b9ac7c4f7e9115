import { once } from 'node:events'
import { mkdir, writeFile } from 'node:fs/promises'
import { createServer, type AddressInfo } from 'node:net'
import { join } from 'node:path'
import { translateDiskErrors, type DataPaths } from '@instar/disk'
import { loadTextOrEmpty } from '../storage/launcher-files.js'

/**
 * Keeps the peer's port stable across restarts. Finds the first listen address with port 0, and replaces the 0 by the port of the previous
 * start if that port is free.
 *
 * This matters because an update of Instar restarts peers automatically. If their ports changed, the addresses in tickets would stop
 * working, and peers that restart together could not find each other.
 */
export async function withStablePort(listen: readonly string[], { launcher }: DataPaths): Promise<readonly string[]> {
  const open = listen.find(each => each.endsWith('/tcp/0'))
  if (open === undefined) return listen
  const [path, host] = [join(launcher, 'port'), open.split('/')[2]]
  const last = Number(await loadTextOrEmpty(path))
  const port = (await probeFreePort(host, last)) ?? (await probeFreePort(host, 0)) ?? 0
  if (port !== last)
    await translateDiskErrors(path, () =>
      mkdir(launcher, { recursive: true, mode: 0o700 }).then(() => writeFile(path, `${port}\n`))
    )
  return listen.with(listen.indexOf(open), open.replace(/0$/, String(port)))
}

async function probeFreePort(host: string | undefined, port: number): Promise<number | undefined> {
  const server = createServer(socket => socket.destroy())
  try {
    await once(server.listen(port, host), 'listening')
    return (server.address() as AddressInfo).port
  } catch {
    // The port is probably taken. If the address itself is wrong instead, the peer reports that later, when it starts listening.
    return undefined
  } finally {
    server.close()
  }
}
