import { Command as Commander, Option } from 'commander'
import type { Io } from './io.js'
import { parseDuration } from './options/values.js'
import { createOutput } from './output/output.js'

/** A command of `instar`. It adds the parts that most commands need to the class of Commander. */
export class Command extends Commander {
  readonly io: Io
  /** The default of `--timeout` for this command. */
  defaultTimeout = '30s'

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

  /** Changes the default of the global option `--timeout`. */
  timeout(standard: string): this {
    this.defaultTimeout = standard
    return this
  }

  /** Ends the help with these command lines. */
  examples(...lines: readonly string[]): this {
    const heading = lines.length === 1 ? 'Example:' : 'Examples:'
    return this.addHelpText('after', ['', heading, ...lines.map(line => `  $ ${line}`)].join('\n'))
  }

  /** Sets what the command does. The handler gets an `Io` that follows `--json`, then the arguments, then all options. */
  run(handler: (io: Io, ...given: never[]) => Promise<void>): this {
    return this.action(() => {
      const options = { timeout: parseDuration(this.defaultTimeout), ...this.optsWithGlobals<{ json?: true }>() }
      return handler(
        { ...this.io, ...createOutput(this.io, options) },
        ...([...(this.processedArgs as unknown[]), options] as never[])
      )
    })
  }
}
