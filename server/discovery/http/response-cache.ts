// Answers since the last change. Many ask the same: when a change has woken them, or one after the other because they ask every
// few seconds.
import type { RegistryView } from "../registry-view.ts";
import { notNow } from "./response.ts";

const bytesMax = 64 * 1024 * 1024;

export class RecentAnswers {
  readonly #view: RegistryView;
  readonly #stopFollowing: () => void;
  readonly #bodies = new Map<string, Buffer>();
  #bytes = 0;

  constructor(view: RegistryView) {
    this.#view = view;
    this.#stopFollowing = view.onChange(() => this.#forget());
  }

  /**
   * The answer to what `question` stands for, made of the view and of nothing else.
   *
   * @throws {Refusal} while the registry is not known: an empty answer would make readers drop all that they have.
   */
  find(question: string, make: () => string): Buffer {
    this.assertReady();
    const known = this.#bodies.get(question);
    if (known !== undefined) return known;
    const body = Buffer.from(make());
    this.#bytes += body.length + question.length;
    if (this.#bytes > bytesMax) this.#forget();
    else this.#bodies.set(question, body);
    return body;
  }

  /** @throws {Refusal} as {@link find}. */
  assertReady(): void {
    if (this.#view.isReady) return;
    const { refusal } = this.#view;
    throw notNow(
      refusal === undefined ? "the cluster has not answered yet" : `cannot read the registry: ${refusal.message}`,
    );
  }

  close(): void {
    this.#stopFollowing();
  }

  #forget(): void {
    this.#bodies.clear();
    this.#bytes = 0;
  }
}
