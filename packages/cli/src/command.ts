import { Command as Commander, Option } from 'commander'
import type { Io } from './io.js'
import { parseDuration } from './options/duration.js'
import { createOutput } from './output/output.js'

/** A command of `instar`. It adds the parts that most commands need to the class of Commander. */
export class Command extends Commander {
  readonly io: Io

  constructor(io: Io, name?: string) {
    super(name)
    this.io = io
  }

  override createCommand(name?: string): Command {
    return new Command(this.io, name)
  }

  /** Adds an option that takes a duration such as `10s`. The command gets the value in milliseconds. */
  duration(flags: string, help: string, standard: string): this {
    return this.addOption(new Option(flags, help).argParser(parseDuration).default(parseDuration(standard), standard))
  }

  /** Ends the help with these command lines. */
  examples(...lines: readonly string[]): this {
    const heading = lines.length === 1 ? 'Example:' : 'Examples:'
    return this.addHelpText('after', ['', heading, ...lines.map(line => `  $ ${line}`)].join('\n'))
  }

  /** Sets what the command does. The handler gets an `Io` that follows `--json`, then the arguments, then the options. */
  run(handler: (io: Io, ...given: never[]) => Promise<void>): this {
    return this.action((...given: unknown[]) =>
      handler({ ...this.io, ...createOutput(this.io, this.optsWithGlobals()) }, ...(given as never[]))
    )
  }
}
