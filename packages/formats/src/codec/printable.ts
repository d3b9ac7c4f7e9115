/**
 * Turns untrusted text into a single line that is safe to print on a terminal. Replaces control characters, line ends and text-direction
 * marks with spaces. These characters could move the cursor, add a forged line, or reorder the words.
 */
export function toOneLine(text: string): string {
  return text.replace(/[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]+/gu, ' ')
}

/**
 * Makes JSON safe to print on a terminal, without changing its value. `JSON.stringify` escapes only the control characters of ASCII. This
 * function also escapes all other control characters, line ends, and characters that change the text direction.
 */
export function toPrintableJson(json: string): string {
  return json.replace(
    /[\u007f-\u009f\p{Zl}\p{Zp}\p{Bidi_Control}]/gu,
    character => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
  )
}
