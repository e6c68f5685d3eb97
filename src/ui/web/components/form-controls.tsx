/** Form fields. A field's validation error appears below it after the first attempt to submit. */
import { type ReactNode, useId, useState } from "react";
import { flushSync } from "react-dom";
import { type FieldErrors, hasFieldErrors } from "../../core/form-fields.ts";

/** Some forms have dynamic fields, which have no initial value. */
type Texts = Readonly<Record<string, string>>;

type Bound = {
  readonly value: string;
  readonly trouble?: string | undefined;
  readonly onChange: (value: string) => void;
};

export type Form<T> = {
  readonly values: T;
  readonly isRight: boolean;
  readonly bind: (name: keyof T & string) => Bound;
  /** Returns whether all fields are valid. If not, shows the errors and focuses the first invalid field. */
  readonly attempt: () => boolean;
};

/** Fields whose final value is not trimmed. No field is trimmed during typing. */
const UNTRIMMED = ["userData"];

/** `propose` returns the defaults of untouched fields, which may depend on the values entered so far. */
export function useForm<T extends Texts>(
  propose: (given: Partial<T>) => T,
  findTroubles: (values: T) => FieldErrors,
): Form<T> {
  const [typed, setTyped] = useState<Texts>({});
  const [isAttempted, setAttempted] = useState(false);
  const trimmed = Object.entries(typed).map(([name, text]) => [name, UNTRIMMED.includes(name) ? text : text.trim()]);
  const given = Object.fromEntries(trimmed) as Partial<T>;
  const values = { ...propose(given), ...given };
  const texts: Texts = values;
  const troubles = findTroubles(values);
  const isRight = !hasFieldErrors(troubles);
  return {
    values,
    isRight,
    bind: (name) => ({
      value: typed[name] ?? texts[name] ?? "",
      trouble: isAttempted ? troubles[name] : undefined,
      onChange: (value) => {
        setTyped((before) => ({ ...before, [name]: value }));
      },
    }),
    attempt: () => {
      flushSync(() => {
        setAttempted(true);
      });
      const wrong = document.querySelector<HTMLElement>('[aria-invalid="true"]');
      wrong?.closest("details")?.setAttribute("open", "");
      wrong?.focus();
      return isRight;
    },
  };
}

type FieldProps = Bound & { readonly says: string; readonly hint?: string | undefined };

type ControlProps = {
  readonly id: string;
  readonly value: string;
  readonly "aria-invalid": boolean;
  readonly "aria-describedby": string | undefined;
  readonly onChange: (event: { readonly target: { readonly value: string } }) => void;
};

function Field({
  says,
  hint,
  value,
  trouble,
  onChange,
  children,
}: FieldProps & { readonly children: (control: ControlProps) => ReactNode }): ReactNode {
  const id = useId();
  const note = trouble === undefined ? hint : `${says} ${trouble}.`;
  return (
    <div className="tw-field">
      <label htmlFor={id}>{says}</label>
      {children({
        id,
        value,
        "aria-invalid": trouble !== undefined,
        "aria-describedby": note === undefined ? undefined : `${id}-note`,
        onChange: ({ target }) => {
          onChange(target.value);
        },
      })}
      {note !== undefined && (
        <small id={`${id}-note`} className={trouble === undefined ? "" : "tw-warning"}>
          {note}
        </small>
      )}
    </div>
  );
}

/** Accepts values other than `suggestions`, because the user may not have permission to list the options. */
export function TextField({
  suggestions = [],
  ...field
}: FieldProps & { readonly suggestions?: readonly string[] }): ReactNode {
  return (
    <Field {...field}>
      {(control) => (
        <>
          <input
            {...control}
            autoComplete="off"
            spellCheck={false}
            list={suggestions.length === 0 ? undefined : `${control.id}-list`}
          />
          <datalist id={`${control.id}-list`}>
            {suggestions.map((each) => (
              <option key={each} value={each} />
            ))}
          </datalist>
        </>
      )}
    </Field>
  );
}

export function LongTextField(field: FieldProps): ReactNode {
  return <Field {...field}>{(control) => <textarea {...control} rows={5} spellCheck={false} />}</Field>;
}

/** An option is a name, or a value with its label. */
type Option = string | readonly [value: string, label: string];

export function SelectField({ options, ...field }: FieldProps & { readonly options: readonly Option[] }): ReactNode {
  const pairs = options.map((option) => (typeof option === "string" ? ([option, option] as const) : option));
  return (
    <Field {...field}>
      {(control) => (
        <select {...control}>
          {!pairs.some(([value]) => value === field.value) && <option value={field.value}>{field.value}</option>}
          {pairs.map(([value, says]) => (
            <option key={value} value={value}>
              {says}
            </option>
          ))}
        </select>
      )}
    </Field>
  );
}

type RadioFieldProps = Bound & {
  readonly says: string;
  readonly options: readonly (readonly [value: string, title: string, description: string])[];
};

export function RadioField({ says, options, value, onChange }: RadioFieldProps): ReactNode {
  const name = useId();
  return (
    <fieldset>
      <legend>{says}</legend>
      {options.map(([each, word, means]) => (
        <label key={each} className="tw-choice">
          <input
            type="radio"
            name={name}
            checked={value === each}
            onChange={() => {
              onChange(each);
            }}
          />
          <span>
            <b>{word}</b> {means}
          </span>
        </label>
      ))}
    </fieldset>
  );
}

/** The value is `yes` or empty. */
export function TickField({ says, value, trouble, onChange }: FieldProps): ReactNode {
  return (
    <label className="tw-choice">
      <input
        type="checkbox"
        checked={value !== ""}
        aria-invalid={trouble !== undefined}
        onChange={({ target }) => {
          onChange(target.checked ? "yes" : "");
        }}
      />
      <span>
        {says}
        {trouble !== undefined && <small className="tw-warning"> This {trouble}.</small>}
      </span>
    </label>
  );
}
