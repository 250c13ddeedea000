import type { JSX } from "preact";
import type { Level } from "./notice.tsx";

export interface MeterProps {
  /** Accessible name, for screen readers. */
  readonly label: string;
  /** Fill level, clamped to the range 0 to 1. */
  readonly share: number;
  /** The value as text, such as `1.2 GiB of 2 GiB`. */
  readonly text: string;
  readonly level?: Level | undefined;
}

/** A usage bar. */
export function Meter({ label, share, text, level = "note" }: MeterProps): JSX.Element {
  const percent = Math.round(Math.min(1, Math.max(0, share)) * 100);
  return (
    <div class="meter">
      <span>{text}</span>
      {/* biome-ignore lint/a11y/useSemanticElements: the native meter element cannot be styled consistently */}
      <div
        class={`track ${level}`}
        role="meter"
        aria-label={label}
        aria-valuemin={0}
        aria-valuemax={100}
        aria-valuenow={percent}
        aria-valuetext={text}
      >
        <div style={{ width: `${percent}%` }} />
      </div>
    </div>
  );
}
