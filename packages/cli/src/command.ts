import { InstarError } from '@instar/formats'
import { Command as Commander, type ErrorOptions, Help, Option } from 'commander'
import { defaultKeystoreFolder, type Io, resolveKeystoreFolder } from './io.js'
import { parseDuration } from './options/values.js'
import { createCommandOutput } from './output/output.js'

/** A command of `instar`. It extends Commander's command class with the options and checks that most commands need. */
export class CliCommand extends Commander {
  readonly io: Io
  /** The default of `--timeout` for this command. */
  defaultTimeout = '30s'
  /** The global options that have no effect on this command. */
  unusedGlobals: readonly string[] = []
  /** Advice for subcommands that do not exist, but that users are likely to try. */
  hints: ReadonlyMap<string, string> = new Map()
  readonly #checks: Array<() => void> = []
  #hasKeys = false

  constructor(io: Io, name?: string) {
    super(name)
    this.io = io
  }

  override createCommand(name?: string): CliCommand {
    return new CliCommand(this.io, name)
  }

  /** For an unknown subcommand that has a hint, prints the hint instead of Commander's guess by spelling. */
  override error(message: string, options?: ErrorOptions): never {
    const [name = ''] = this.args
    const hint = options?.code === 'commander.unknownCommand' ? this.hints.get(name) : undefined
    return super.error(hint === undefined ? message : `error: unknown command '${name}'. ${hint}`, options)
  }

  /** Adds an option that takes a duration such as `10s`. The command gets the value in milliseconds. */
  durationOption(flags: string, help: string, defaultValue: string): this {
    return this.addOption(
      new Option(flags, help).argParser(parseDuration).default(parseDuration(defaultValue), defaultValue)
    )
  }

  /** Changes the default of the global option `--timeout`. */
  timeout(defaultValue: string): this {
    this.defaultTimeout = defaultValue
    return this
  }

  /**
   * Adds `--keys`. The command's handler always receives a keystore folder: the value of `--keys`, or else INSTAR_KEYS, or else the default
   * folder.
   */
  keysOption(help: string): this {
    this.#hasKeys = true
    return this.option('--keys <dir>', `${help} (default: $INSTAR_KEYS, or ${defaultKeystoreFolder} in this folder)`)
  }

  /** Adds `--yes`, for a command that calls `confirm`. */
  yesOption(): this {
    return this.option('-y, --yes', 'do not ask for confirmation')
  }

  /** Makes the command reject these global options, and leaves them out of its help. */
  withoutGlobals(...flags: ReadonlyArray<'--data' | '--timeout'>): this {
    this.unusedGlobals = flags
    return this
  }

  /** Makes the command reject the options in `flags` if the option `mode` is given, because they have no effect together with `mode`. */
  notWith(mode: string, flags: readonly string[]): this {
    this.#checks.push(() => this.refuseOptions(this.#isGiven(mode) ? flags : [], `with ${mode}`))
    return this
  }

  /** Makes the command reject the options in `flags` unless the option `mode` is given, because they have no effect without `mode`. */
  onlyWith(mode: string, flags: readonly string[]): this {
    this.#checks.push(() => this.refuseOptions(this.#isGiven(mode) ? [] : flags, `without ${mode}`))
    return this
  }

  /**
   * Throws if the user gave any of these options. A handler calls it for options that turn out to have no effect.
   * @param when the condition for the error message, for example `on a file`
   * @throws InstarError BadInput
   */
  refuseOptions(flags: readonly string[], when: string): void {
    const flag = flags.find(each => this.#isGiven(each))
    if (flag !== undefined) throw new InstarError('BadInput', `${flag} has no effect ${when}: leave out ${flag}.`)
  }

  #isGiven(flag: string): boolean {
    return this.getOptionValueSourceWithGlobals(new Option(flag).attributeName()) === 'cli'
  }

  /** Shows these options only with `--help --all`, each under its heading. Call this method after all of these options have been added. */
  rareOptions(headings: Readonly<Record<string, readonly string[]>>): this {
    for (const [heading, names] of Object.entries(headings))
      for (const option of this.options) if (names.includes(option.name())) option.helpGroup(heading)
    this.option('--all', 'with --help: also show the rarely used options').onlyWith('--help', ['--all'])
    const rankOf = ({ helpGroupHeading = '' }: Option): number => Object.keys(headings).indexOf(helpGroupHeading)
    const visibleOptions = (): Option[] =>
      new Help().visibleOptions(this).filter(each => rankOf(each) < 0 || this.getOptionValue('all') === true)
    this.configureHelp({ ...this.configureHelp(), visibleOptions })
    // Sort the options, because Commander prints each heading at the position of its first option.
    return Object.assign(this, { options: this.options.toSorted((a, b) => rankOf(a) - rankOf(b)) })
  }

  /** Appends these example command lines to the help. */
  examples(...lines: readonly string[]): this {
    const heading = lines.length === 1 ? 'Example:' : 'Examples:'
    return this.addHelpText('after', ['', heading, ...lines.map(line => `  $ ${line}`)].join('\n'))
  }

  /** Sets the command's handler. Its parameters are an `Io` that respects `--json`, the positional arguments, and finally all options. */
  run(handler: (io: Io, ...given: never[]) => Promise<void>): this {
    return this.action(() => {
      this.refuseOptions(this.unusedGlobals, 'on this command')
      for (const check of this.#checks) check()
      const given = this.optsWithGlobals<{ json?: true; keys?: string }>()
      const keys = this.#hasKeys ? { keys: resolveKeystoreFolder(given, this.io) } : {}
      const options = { timeout: parseDuration(this.defaultTimeout), ...given, ...keys }
      return handler(
        { ...this.io, ...createCommandOutput(this.io, options) },
        ...([...(this.processedArgs as unknown[]), options] as never[])
      )
    })
  }
}
