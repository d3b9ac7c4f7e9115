import type { RunningCommand } from '@instar/sandbox'
import type { ProgramEnvironment } from '../launch/environment.js'

type Launcher = ProgramEnvironment['launcher']

/**
 * The launcher for all commands on a rehearsal's copy, which can suppress their output. A program can store replayed credentials in the
 * copy, and any later command could print them. So all commands on the copy are muted together (R23).
 */
export interface OutputSuppressingLauncher extends Launcher {
  /** Drops all further output of the running commands, and all output of later ones. No log, exit or error then quotes it. */
  mute(): void
  /** Restores the output of later commands. Call it only after the files and the databases of the copy have been replaced. */
  unmute(): void
  isMuted(): boolean
}

/** Wraps the peer's launcher. Muting affects only the commands that are started through the wrapper. */
export function createOutputSuppressingLauncher(launcher: Launcher): OutputSuppressingLauncher {
  const running = new Set<RunningCommand>()
  let isMuted = false
  return {
    sandbox: launcher.sandbox,
    prepare: command => launcher.prepare(command),
    discardPrepared: () => launcher.discardPrepared(),
    whyUnenforced: controller => launcher.whyUnenforced(controller),
    openFiles: () => launcher.openFiles(),
    openNamespaces: init => launcher.openNamespaces(init),
    async start(command) {
      const started = await launcher.start(command)
      // Muting after the start is early enough, because the first output arrives in a later turn of the event loop.
      if (isMuted) started.output.mute()
      running.add(started)
      void started.exited.then(() => running.delete(started))
      return started
    },
    mute() {
      isMuted = true
      for (const each of running) each.output.mute()
    },
    unmute() {
      isMuted = false
    },
    isMuted: () => isMuted
  }
}
