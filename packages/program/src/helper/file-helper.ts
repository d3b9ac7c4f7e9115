import { spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { InstarError } from '@instar/formats'
import { fileHelper, setFileHelper, type FileHelper } from '@instar/disk'
import { assertSpawned, prepareUserNamespaceCommandPrefix, systemPath } from '@instar/sandbox'
import { maskInheritedFileDescriptors } from '@instar/sandbox/confinement'
import { IpcChannel, type IpcMessage } from './ipc-channel.js'

/**
 * Enables the helper process through which the peer accesses the files of containers. Returns the command prefix that enters their user
 * namespace.
 * @throws with advice for the operator
 */
export async function enableFileHelper(): Promise<string[]> {
  const users = await prepareUserNamespaceCommandPrefix()
  if (fileHelper === undefined && process.geteuid?.() !== 0) setFileHelper(new HelperProcess(users))
  return users
}

const env = { PATH: systemPath() }

/** The peer's client of the file helper. It spawns the helper process at the first call, and again after that process has exited. */
class HelperProcess implements FileHelper {
  #users: readonly string[]
  #running: { readonly child: ChildProcess; readonly channel: IpcChannel } | undefined

  constructor(users: readonly string[]) {
    this.#users = users
  }

  async call<T>(name: string, ...args: unknown[]): Promise<T> {
    this.#users = await prepareUserNamespaceCommandPrefix()
    const { child, channel } = (this.#running ??= this.#start())
    child.ref()
    return (await channel.call(name, args).finally(() => channel.isIdle && child.unref())) as T
  }

  runSync(folder: number, argv: readonly string[]): string | undefined {
    const stdio = ['ignore', 'pipe', 'ignore', folder] as const
    const { status, stdout } = spawnSync('env', [...this.#users, ...argv], {
      env,
      stdio: [...stdio],
      maxBuffer: Infinity
    })
    return status === 0 ? stdout.toString() : undefined
  }

  #start() {
    const entry = fileURLToPath(new URL('../../dist/bundled/helper-process.js', import.meta.url))
    const child = spawn('env', [...this.#users, process.execPath, entry], {
      env,
      detached: true,
      serialization: 'advanced',
      stdio: ['ignore', 'ignore', 'ignore', 'ipc', ...maskInheritedFileDescriptors(4)]
    })
    const channel = new IpcChannel(message => child.send(message))
    assertSpawned(child).on('message', (message: IpcMessage) => channel.receive(message))
    child.channel?.unref()
    child.once('exit', (code, signal) => {
      this.#running = undefined
      channel.rejectPending(
        new InstarError('ProcessNotStarted', `The helper for files has ended (${code ?? signal}): try again.`)
      )
    })
    return { child, channel }
  }
}
