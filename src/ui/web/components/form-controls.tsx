/** Form fields. A field's validation error appears below it after the first attempt to submit. */
import { type ReactNode, useId, useState } from "react";
import { flushSync } from "react-dom";
import { type FieldErrors, hasFieldErrors } from "../../core/form-fields.ts";

/** Some forms have dynamic fields, which have no initial value. */
type FormValues = Readonly<Record<string, string>>;

type FieldBinding = {
  readonly value: string;
  readonly error?: string | undefined;
  readonly onChange: (value: string) => void;
};

export type Form<T> = {
  readonly values: T;
  readonly isValid: boolean;
  readonly bind: (name: keyof T & string) => FieldBinding;
  /** Returns whether all fields are valid. If not, shows the errors and focuses the first invalid field. */
  readonly validate: () => boolean;
};

/** Fields whose final value is not trimmed. No field is trimmed during typing. */
const UNTRIMMED = ["userData"];

/** `getDefaults` returns the defaults of untouched fields, which may depend on the values entered so far. */
export function useForm<T extends FormValues>(
  getDefaults: (entered: Partial<T>) => T,
  findErrors: (values: T) => FieldErrors,
): Form<T> {
  const [typed, setTyped] = useState<FormValues>({});
  const [isAttempted, setAttempted] = useState(false);
  const trimmed = Object.entries(typed).map(([name, text]) => [name, UNTRIMMED.includes(name) ? text : text.trim()]);
  const entered = Object.fromEntries(trimmed) as Partial<T>;
  const values = { ...getDefaults(entered), ...entered };
  const texts: FormValues = values;
  const errors = findErrors(values);
  const isValid = !hasFieldErrors(errors);
  return {
    values,
    isValid,
    bind: (name) => ({
      value: typed[name] ?? texts[name] ?? "",
      error: isAttempted ? errors[name] : undefined,
      onChange: (value) => {
        setTyped((before) => ({ ...before, [name]: value }));
      },
    }),
    validate: () => {
      flushSync(() => {
        setAttempted(true);
      });
      const invalid = document.querySelector<HTMLElement>('[aria-invalid="true"]');
      invalid?.closest("details")?.setAttribute("open", "");
      invalid?.focus();
      return isValid;
    },
  };
}

type FieldProps = FieldBinding & { readonly label: string; readonly hint?: string | undefined };

type ControlProps = {
  readonly id: string;
  readonly value: string;
  readonly "aria-invalid": boolean;
  readonly "aria-describedby": string | undefined;
  readonly onChange: (event: { readonly target: { readonly value: string } }) => void;
};

function Field({
  label,
  hint,
  value,
  error,
  onChange,
  children,
}: FieldProps & { readonly children: (control: ControlProps) => ReactNode }): ReactNode {
  const id = useId();
  const note = error === undefined ? hint : `${label} ${error}.`;
  return (
    <div className="tw-field">
      <label htmlFor={id}>{label}</label>
      {children({
        id,
        value,
        "aria-invalid": error !== undefined,
        "aria-describedby": note === undefined ? undefined : `${id}-note`,
        onChange: ({ target }) => {
          onChange(target.value);
        },
      })}
      {note !== undefined && (
        <small id={`${id}-note`} className={error === undefined ? "" : "tw-warning"}>
          {note}
        </small>
      )}
    </div>
  );
}

/** Accepts values other than `suggestions`, because the user may not have permission to list the options. */
export function TextField({
  suggestions = [],
  type = "text",
  ...field
}: FieldProps & { readonly suggestions?: readonly string[]; readonly type?: "text" | "datetime-local" }): ReactNode {
  return (
    <Field {...field}>
      {(control) => (
        <>
          <input
            {...control}
            type={type}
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
          {pairs.map(([value, label]) => (
            <option key={value} value={value}>
              {label}
            </option>
          ))}
        </select>
      )}
    </Field>
  );
}

type RadioFieldProps = FieldBinding & {
  readonly label: string;
  readonly options: readonly (readonly [value: string, title: string, description: string])[];
};

export function RadioField({ label, options, value, onChange }: RadioFieldProps): ReactNode {
  const name = useId();
  return (
    <fieldset>
      <legend>{label}</legend>
      {options.map(([each, title, description]) => (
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
            <b>{title}</b> {description}
          </span>
        </label>
      ))}
    </fieldset>
  );
}

/** The value is `yes` or empty. */
export function CheckboxField({ label, value, error, onChange }: FieldProps): ReactNode {
  return (
    <label className="tw-choice">
      <input
        type="checkbox"
        checked={value !== ""}
        aria-invalid={error !== undefined}
        onChange={({ target }) => {
          onChange(target.checked ? "yes" : "");
        }}
      />
      <span>
        {label}
        {error !== undefined && <small className="tw-warning"> This {error}.</small>}
      </span>
    </label>
  );
}
