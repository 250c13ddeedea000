import type { ComponentChildren, JSX, TargetedSubmitEvent } from "preact";
import { useState } from "preact/hooks";
import { type GuardedRbacRequest, type RbacRequest, type RbacState, subjectOf } from "../../../shared/rbac.ts";
import type { WriteOptions } from "../../lib/api.ts";
import { type Mutation, useMutation } from "../../lib/use-mutation.ts";
import { Dialog } from "../../ui/dialog.tsx";
import { ErrorNotice } from "../../ui/notice.tsx";

export interface RbacMutation extends Omit<Mutation, "send"> {
  /** Resolves to true if the request succeeded. */
  send(request: RbacRequest, options?: Pick<WriteOptions, "endsSession">): Promise<boolean>;
}

/** A request fails if its role or user differs from `shown`. */
export function useRbacMutation(shown: RbacState): RbacMutation {
  const sending = useMutation();
  const guarded = (request: RbacRequest): GuardedRbacRequest => ({ ...request, seen: subjectOf(shown, request) });
  return { ...sending, send: (request, options) => sending.send("/rbac", guarded(request), options) };
}

export interface RbacDialogProps {
  readonly rbac: RbacState;
  readonly title: string;
  /** The label of the submit button. */
  readonly label: string;
  readonly children: ComponentChildren;
  toRequest(fields: FormData): RbacRequest;
  onClose(): void;
  onDone(): void;
}

/** A dialog with a form that sends one request. */
export function RbacDialog({ rbac, title, label, children, toRequest, onClose, onDone }: RbacDialogProps): JSX.Element {
  // The dialog covers the page, so the user does not see later changes.
  const [shown] = useState(rbac);
  const { isBusy, error, send } = useRbacMutation(shown);
  const submit = async (event: TargetedSubmitEvent<HTMLFormElement>): Promise<void> => {
    event.preventDefault();
    if (await send(toRequest(new FormData(event.currentTarget)))) onDone();
  };
  return (
    <Dialog title={title} onClose={onClose}>
      <form class="stack" onSubmit={(event) => void submit(event)}>
        {children}
        <ErrorNotice error={error} loadedAtMs={0} />
        <button type="submit" class="primary" disabled={isBusy}>
          {label}
        </button>
      </form>
    </Dialog>
  );
}
