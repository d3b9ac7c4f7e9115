import { styleText } from 'node:util'
import { renderFrame, type Frame, type Paint } from './view.js'

export interface ScreenInit {
  readonly stream: NodeJS.WriteStream
  /** Whether the screen is redrawn in place. Otherwise the demo prints line by line. */
  readonly isLive: boolean
  readonly frame: () => Omit<Frame, 'elapsedMs' | 'events'>
  readonly elapsedMs: () => number
}

const redrawMs = 100
const hideCursor = '\u001b[?25l'
const showCursor = '\u001b[?25h'

export class Screen {
  readonly #init: ScreenInit
  readonly paint: Paint
  readonly #events: string[] = []
  #drawnLines = 0
  #redrawing: NodeJS.Timeout | undefined

  constructor(init: ScreenInit) {
    this.#init = init
    const hasColours = init.stream.isTTY && init.stream.hasColors()
    this.paint = (style, text) => (hasColours ? styleText(style, text, { validateStream: false }) : text)
    this.#redrawing = init.isLive ? setInterval(() => this.#draw(), redrawMs) : undefined
    if (init.isLive) init.stream.write(hideCursor)
  }

  log(line: string): void {
    const stamped = `${(this.#init.elapsedMs() / 1000).toFixed(1).padStart(5)} s  ${line}`
    this.#events.push(stamped)
    if (!this.#init.isLive) this.#init.stream.write(`${stamped}\n`)
  }

  /** Ends the live view. Its last frame stays on the screen. You can call this twice. */
  close(): void {
    if (this.#redrawing === undefined) return
    clearInterval(this.#redrawing)
    this.#redrawing = undefined
    this.#draw()
    this.#init.stream.write(showCursor)
  }

  #draw(): void {
    const lines = renderFrame(
      { ...this.#init.frame(), elapsedMs: this.#init.elapsedMs(), events: this.#events },
      { columns: this.#init.stream.columns, rows: this.#init.stream.rows },
      this.paint
    )
    // To avoid flicker, overwrite the previous frame in a single write, and clear only the rest of each line.
    const up = this.#drawnLines === 0 ? '' : `\u001b[${this.#drawnLines}A`
    this.#init.stream.write(`${up}${lines.map(line => `${line}\u001b[K\n`).join('')}\u001b[J`)
    this.#drawnLines = lines.length
  }
}
